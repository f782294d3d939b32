//! What a platform does to its replicas. After each episode they must reach their roles.

mod filling;
mod losses;
mod names;
mod orderly;
mod outages;
mod set_back;

use std::cell::Cell;
use std::time::Duration;

pub(super) use self::filling::deal_load;
use super::conditions::{self, CALM_SINCE, Harm};
use super::{pods, roles};
use crate::rng::{Purpose, Stream};
use crate::service::disk::WRITTEN;
use crate::service::executor::{LocalFuture, now, sleep};
use crate::service::nemesis;
use crate::service::plan::Episode;

thread_local! {
    /// The noise of the present episode.
    static NOISE: Cell<u32> = const { Cell::new(0) };
}

/// Defines the harm and the function of each episode, and how often it is drawn.
macro_rules! episodes {
    ($($name:ident * $weight:literal: $harm:ident, $body:expr;)*) => {
        pub(super) const EPISODES: &[(Episode, usize)] = &[$((Episode::$name, $weight),)*];

        impl Episode {
            pub(super) fn harm(self) -> Harm {
                match self { $(Self::$name => Harm::$harm,)* }
            }

            fn body(self) -> LocalFuture<'static, ()> {
                match self { $(Self::$name => Box::pin($body),)* }
            }
        }
    };
}

episodes! {
    Scale * 3: None, orderly::scale();
    Roll * 2: None, orderly::roll();
    RollOntoNewVolumes * 1: None, orderly::renew_volumes();
    ChangeTheVoters * 2: None, orderly::change_voters();
    GiveAWrongOrder * 1: None, orderly::give_wrong_order();
    RunForHours * 0: None, orderly::run_for_hours();
    FailRequests * 0: Outage, outages::fail_requests();
    PauseAReplica * 1: Outage, outages::pause_replica();
    CutALink * 1: Outage, outages::cut_link();
    ImpairADisk * 1: Outage, outages::impair_disk();
    SlowAllDown * 1: Outage, outages::slow_all_down();
    LoseAZone * 1: Outage, outages::lose_zone();
    LoseTheLeader * 1: Outage, outages::lose_leader();
    CutTheLeaderOff * 1: Outage, outages::cut_leader_off();
    StartCutOff * 1: Outage, names::start_cut_off();
    RestartTheMembers * 1: Outage, outages::restart_members();
    StayAway * 2: Outage, outages::stay_away();
    RestartAll * 1: Outage, outages::restart_all();
    HandOverSlowly * 1: Outage, outages::hand_over_slowly();
    ReturnAfterAPurge * 1: Outage, outages::return_after_purge();
    StopAtWork * 2: Outage, outages::stop_at_work();
    MeetASecondCluster * 1: Outage, names::meet_second_cluster();
    MissAStandby * 1: Outage, outages::miss_standby();
    MeetAnotherService * 1: Outage, names::meet_another_service();
    LoseTheDns * 1: Outage, names::lose_dns();
    // Its replicas have limits.
    FillTheStore * 0: Outage, filling::fill_the_store(NOISE.get());
    DisturbTheStart * 0: Loss, losses::disturb_start();
    InterruptAPromotion * 2: Loss, losses::interrupt_promotion();
    CloneAVolume * 2: Loss, losses::clone_volume();
    LoseAQuorum * 2: Loss, losses::lose_quorum();
    LoseAllVolumes * 1: Loss, losses::lose_all_volumes();
    SetAQuorumBack * 3: Loss, set_back::set_quorum_back();
    DamageAVolume * 1: Loss, losses::damage_volume();
    MixFaults * 3: Loss, losses::mix_faults();
    // They have fixed members, and so replace the whole run.
    LoseDisksEarly * 0: Loss, async {};
    SkipARelease * 0: Loss, async {};
    StopForTheNight * 0: Loss, async {};
    RecoverByHand * 0: Loss, async {};
    // They have a platform of their own.
    DeployWithoutVolumes * 0: Loss, async {};
    RecoverWithoutVolumes * 0: Loss, async {};
}

impl Episode {
    pub(super) fn name(self) -> String {
        serde_json::json!(self).as_str().unwrap_or_default().replace('_', " ")
    }

    pub(super) async fn play(self, noise: u32) {
        match self.harm() {
            Harm::None => sleep(CALM_SINCE.get().saturating_sub(now())).await,
            _ => conditions::disturb(),
        }
        NOISE.set(noise);
        // So it makes the same choices without the episodes before it.
        pods::random(|random| *random = Stream::new(noise.into(), Purpose::Nemesis, 0, 0));
        // A worker follows orderly changes by the addresses that the members publish.
        conditions::set_dns_down(self.harm() == Harm::None && pods::chance(50));
        nemesis::during(self.name(), self.body()).await;
        let undisturbed_since =
            if self.harm() == Harm::Loss { roles::recover().await } else { now() };
        roles::settle_since(undisturbed_since).await;
        conditions::set_dns_down(false);
        // One history is left.
        WRITTEN.with_borrow_mut(|it| {
            if !it.set_back.is_empty() {
                *it = Default::default()
            }
        });
        conditions::calm_down();
    }
}

async fn pause(longest: Duration) {
    sleep(pods::up_to(longest)).await;
}

/// Returns the pods that episodes act on. Those beyond are clients, which add little to a fault.
fn first_pods() -> Vec<usize> {
    pods::wanted().take(9).collect()
}

/// Returns the pods of the voters. First it adds some, unless one of them may fail.
async fn redundant_voters() -> Vec<usize> {
    if roles::voter_pods().len() < 3 {
        (0..pods::pick(&[3, 4, 5])).for_each(pods::start);
        roles::store_voters(3).await;
        roles::settle().await;
    }
    roles::voter_pods()
}
