//! The service of the golden archives: one replica without a volume.

use std::path::Path;
use std::time::Duration;

use quorate::settings::Engine;
use quorate::{Archive, Config, OpenError, Replica, Replicas, Security};

/// The ending of the name of each archive, and its key.
pub(crate) const KINDS: [(&str, Option<&str>); 2] = [
    ("archive", None),
    (
        "archive-age",
        Some("AGE-SECRET-KEY-1PWX274GHNYQA8R60YQN0PJ2UL0XN6MYZG5Q0X9HVGSUCL9PPC8GSZCDTML"),
    ),
];

pub(crate) fn archive(folder: &Path, key: Option<&str>) -> Archive {
    key.into_iter().fold(Archive::folder(folder), Archive::key)
}

pub(crate) fn start(folder: &Path, address: &str, archive: Archive) -> Result<Replica, OpenError> {
    let long = Duration::from_secs(90);
    let config = Config::new(folder).named("shop-0").at(address).engine(Engine::Checkpoint);
    let replicas = Replicas::list([address]).name("shop").voters(1).without_volumes();
    Replica::start(
        config.ignore_downtime().request_timeout(long).over_tcp(Security::Insecure),
        replicas.grace_period(long).archive(archive),
    )
}
