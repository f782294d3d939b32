//! `import --follow`: keeps a new data folder up to date with a running cluster.

use std::path::Path;
use std::time::{Duration, Instant};

use quorate::migration::{Import, ImportOptions};
use quorate::{ClusterId, Config};

use super::replica::{DIFFERENT, Replica, is_overtaken};
use super::{download, left_behind};
use crate::arguments;
use crate::failure::Failure;
use crate::remote::{Remote, StopReason};
use crate::report::{Output, Record};
use crate::source::{Scratch, as_url};

/// The parts of an import that outlive a connection.
struct LiveImport<'a> {
    arguments: &'a arguments::Import,
    config: Config,
    scratch: &'a Scratch,
    out: &'a mut Output,
    /// The number of attempts in a row that have failed.
    failures: u32,
}

pub(super) fn run(
    arguments: &arguments::Import,
    data: &Path,
    scratch: &Scratch,
    out: &mut Output,
) -> Result<(), Failure> {
    let url = as_url(&arguments.source);
    let url = url.ok_or_else(|| Failure::usage("--follow needs a URL such as http://etcd:2379"))?;
    if arguments.member.members.len() > 1 {
        let failure = Failure::usage("--follow creates a cluster of one member");
        return Err(failure.advice("Give only this member, and add the others after the switch."));
    }
    let config = arguments.member.config(data);
    let mut import = Import::resume(&config)?;
    let mut remote = Remote::connect(url, &arguments.access)?;
    let mut following = LiveImport { arguments, config, scratch, out, failures: 0 };
    let mut attempt = following.attempt(&mut import, &remote);
    let hash = loop {
        match attempt {
            Ok(hash) => break hash,
            Err(stop) => following.recover(stop, &mut import, &remote)?,
        }
        attempt = remote.reconnect().and_then(|()| following.attempt(&mut import, &remote));
    };
    let import = import.expect("a successful attempt leaves an import");
    let revision = import.finish()?.revision;
    let text =
        format!("switched: {} is complete at revision {revision}, hash {hash}", data.display());
    out.say(&text, &state("switched").with("revision", revision).with("hash", hash))
}

impl LiveImport<'_> {
    /// Works until the connection fails. Returns the final hash if the copy can be completed.
    fn attempt(&mut self, import: &mut Option<Import>, remote: &Remote) -> Result<u32, StopReason> {
        let header = remote.header()?;
        let source = ClusterId::from_u64(header.cluster_id);
        let source = source.ok_or_else(|| Failure::new("the source does not name its cluster"))?;
        let import = match import {
            Some(import) if import.source() != source => {
                let text = format!("the folder follows cluster {}, not {source}", import.source());
                return Err(Failure::new(text)
                    .advice("Check the URL, or use a new folder.")
                    .into());
            }
            Some(import) if import.revision() > header.revision => {
                let text = format!("the source went back to revision {}", header.revision);
                return Err(Failure::new(text).advice(DIFFERENT).into());
            }
            Some(import) => import,
            None => {
                self.out.say("copying a snapshot", &state("copying"))?;
                let mut file = download(remote, self.scratch)?.0;
                let options = ImportOptions::new().following(source);
                import.insert(Import::begin(&mut file, &self.config, &options)?)
            }
        };
        if !import.has_own_rows().map_err(Failure::from)? {
            left_behind::check_cluster(self.arguments, remote)?;
        }
        let mut replica = Replica::new(import, remote)?;
        if self.arguments.switch {
            self.switch(&mut replica, remote)
        } else {
            self.follow(&mut replica, remote)
        }
    }

    /// Prepares the next attempt, unless it would be pointless.
    fn recover(
        &mut self,
        stop: StopReason,
        import: &mut Option<Import>,
        remote: &Remote,
    ) -> Result<(), Failure> {
        self.failures = self.failures.saturating_add(1);
        let is_overtaken = is_overtaken(&stop);
        // During the switch, an operator waits and the applications are down.
        let may_retry = !self.arguments.switch || self.failures <= SWITCH_ATTEMPTS_MAX;
        let is_final = !(is_overtaken || stop.is_temporary()) || !may_retry;
        let failure = remote.failure(stop);
        if is_final {
            return Err(failure);
        }
        if is_overtaken {
            *import = None;
        }
        import.as_ref().map_or(Ok(()), Import::flush)?;
        let text = format!("interrupted, trying again: {}", failure.message());
        self.out.say(&text, &state("interrupted").with("error", failure.message()))?;
        std::thread::sleep((BACKOFF_STEP * self.failures).min(BACKOFF_MAX));
        Ok(())
    }

    /// Copies and reports, and returns only with an error.
    fn follow(&mut self, replica: &mut Replica<'_>, remote: &Remote) -> Result<u32, StopReason> {
        let mut verified: Option<Instant> = None;
        let mut reported = (Instant::now(), 0);
        loop {
            let target = remote.header()?.revision;
            replica.receive(ROUND, i64::MAX)?;
            self.failures = 0;
            let lag = (target - replica.revision()).max(0);
            if lag == 0 && verified.is_none_or(|at| at.elapsed() > VERIFICATION_INTERVAL) {
                let (revision, hash) = replica.verify()?;
                replica.flush()?;
                verified = Some(Instant::now());
                reported = (Instant::now(), revision);
                let text = format!("ready: both sides have the hash {hash} at revision {revision}");
                self.out
                    .say(&text, &state("ready").with("revision", revision).with("hash", hash))?;
            } else if reported.0.elapsed() > REPORT_INTERVAL
                && (lag > 0 || reported.1 != replica.revision())
            {
                if lag > 0 && reported.1 == replica.revision() {
                    // This fails if the watch is stuck.
                    replica.catch_up(replica.revision() + 1)?;
                }
                replica.flush()?;
                let revision = replica.revision();
                reported = (Instant::now(), revision);
                let text = format!("following: at revision {revision}, {lag} behind");
                self.out
                    .say(&text, &state("following").with("revision", revision).with("lag", lag))?;
            }
        }
    }

    /// Completes the copy of a source that does not change meanwhile.
    fn switch(&mut self, replica: &mut Replica<'_>, remote: &Remote) -> Result<u32, StopReason> {
        let first = remote.header()?.revision;
        let mut current = first;
        // The leases of stopped writers may still expire.
        for _ in 0..SWITCH_ATTEMPTS_MAX {
            let target = current;
            replica.catch_up(target)?;
            replica.receive(QUIET, i64::MAX)?;
            current = remote.header()?.revision;
            if current == target {
                let (revision, hash) = replica.verify()?;
                replica.copy_the_rest(self.scratch)?;
                current = remote.header()?.revision;
                if current == revision {
                    return Ok(hash);
                }
            }
        }
        replica.flush()?;
        let text = format!("the source is still written to: from revision {first} to {current}");
        Err(Failure::new(text).advice("Stop its writers, and repeat this command.").into())
    }
}

fn state(name: &str) -> Record {
    Record::default().with("state", name)
}

/// The lag is the number of revisions that existed this long ago and are not copied yet.
const ROUND: Duration = Duration::from_secs(1);

const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// A hash reads the whole source. The copy also removes its garbage then.
const VERIFICATION_INTERVAL: Duration = Duration::from_mins(10);

/// A source without a write for this long counts as stopped.
const QUIET: Duration = Duration::from_secs(2);

const SWITCH_ATTEMPTS_MAX: u32 = 4;
const BACKOFF_STEP: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
