//! Single pods that cannot use the archive.

use super::fleet::{self, Ending, PROGRESS_WITHIN, create, delete, is_ready, states};
use super::restarts::stop_all;
use super::saved::await_saved;
use super::settings::{edit, redundant_voters};
use crate::scenarios::platform::conditions::{allow_warnings, disturb};
use crate::scenarios::platform::pods::{self, chance, pick};
use crate::scenarios::platform::roles::reaches;
use crate::service::bucket::{Operation, bucket};
use crate::service::executor::sleep;
use crate::service::journal::ensure;
use crate::service::platform::leader;
use crate::sim::{millis, secs};

/// Begins an update whose pods lack a permission, a response or the setting, and takes it back.
pub(super) async fn deny_new_pod() {
    sleep(secs(4)).await;
    fleet::change_version();
    allow_warnings();
    let lacks_setting = chance(20);
    edit(|_, own| own.has_archive = !lacks_setting);
    let pod = create(1)[0];
    if chance(20) {
        bucket(|it| it.hanging.push(pod));
    } else {
        let operation = pick(&Operation::ALL);
        bucket(|it| it.denied.push((pod, operation)));
    }
    sleep(millis(100)).await;
    edit(|_, own| own.has_archive = true);
    let goes_on = reaches(secs(12), || is_ready(pod) || pods::member(pod).is_some()).await;
    ensure(!goes_on, "an update stalls if only its pods cannot use the archive", states());
    delete(pod, Ending::Signal);
    fleet::await_terminated().await;
    bucket(|it| (it.denied, it.hanging) = Default::default());
}

/// Takes the archive from the leader alone. Another member has to ship.
pub(super) async fn deny_leader() {
    if redundant_voters().await.len() < 3 {
        return;
    }
    disturb();
    let Some(pod) = leader() else { return };
    match pick(&["hangs", "reads", "fails"]) {
        "hangs" => bucket(|it| it.hanging.push(pod)),
        "reads" => bucket(|it| it.denied.push((pod, Operation::Put))),
        _ => bucket(|it| it.deny_all(&[pod])),
    }
    sleep(secs(3)).await;
    await_saved(secs(40)).await;
    bucket(|it| (it.denied, it.hanging) = Default::default());
}

/// Starts pods that cannot use the archive, and then one with corrected settings.
pub(super) async fn correct_stalled_start() {
    disturb();
    stop_all().await;
    let stalled = create(pick(&[2, 3]));
    let operation = pick(&Operation::ALL[..3]);
    bucket(|it| it.denied.extend(stalled.iter().map(|pod| (*pod, operation))));
    sleep(secs(pick(&[0, 10]))).await;
    fleet::change_version();
    let pod = create(1)[0];
    let goes_on = reaches(PROGRESS_WITHIN, || is_ready(pod)).await;
    ensure(goes_on, "pods that cannot use the archive hold up no other one", states());
    stalled.into_iter().for_each(|pod| delete(pod, Ending::Signal));
    fleet::await_terminated().await;
    bucket(|it| it.denied.clear());
}
