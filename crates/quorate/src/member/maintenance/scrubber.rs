//! The scrubber: it reads the files of a member slowly, so that damage is found while the other
//! copies are good. It also starts the repairs that the stores ask for.
//!
//! A pass reads the state and then the log, on a thread of its own. The note `SCRUB` has the end of
//! the last pass and the position in the state, so restarts neither postpone nor repeat the work.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_raft_node::driver::{Duty, spawn};
use quorate_storage::{LogReader, Remedy, ScrubStep, StorageError};
use quorate_transport::events::defer;
use quorate_types::{DataId, Instant};
use tracing::{Level, info, warn};

use crate::config::Config;
use crate::config::identity::Identity;
use crate::data::{HeldData, OpenData};
use crate::member::Member;

/// Decides when a pass begins. Dropping it ends the pass after its present step.
pub(crate) struct Scrubber {
    /// `None` if there is no scrubbing.
    interval: Option<Duration>,
    log: Arc<dyn LogReader>,
    identity: (Identity, DataId),
    /// When the next pass begins; `None` before the note was read.
    due: Option<Instant>,
    /// The thread of the running pass. It ends when the channel is closed.
    pass: Option<(Sender<()>, JoinHandle<()>)>,
    /// What the note says, and when it was written.
    noted: (Option<ScrubSchedule>, Instant),
}

/// The progress of scrubbing.
#[derive(Clone, Default, Debug)]
pub(crate) struct ScrubProgress {
    /// The number of complete passes since the member was opened.
    pub(crate) count: u64,
    /// The bytes that were verified since then.
    pub(crate) size: u64,
    schedule: Option<ScrubSchedule>,
}

/// The content of the note.
#[derive(Clone, PartialEq, Debug)]
struct ScrubSchedule {
    /// When the state was last read to its end, or when the note was created. Seconds since 1970.
    ended: u64,
    /// Where the reading of the state continues.
    position: Vec<u8>,
}

impl ScrubProgress {
    /// Returns the time since the last pass, or since the first opening of the data.
    pub(crate) fn age(&self) -> Option<Duration> {
        let ended = self.schedule.as_ref()?.ended;
        Some(Duration::from_secs(seconds_now().saturating_sub(ended)))
    }
}

impl Scrubber {
    pub(crate) fn new(config: &Config, data: &OpenData) -> Self {
        Self {
            interval: config.scrub_interval.filter(|_| data.disk.is_some()),
            log: data.log.reader(),
            identity: (data.identity.clone(), data.data_id),
            due: None,
            pass: None,
            noted: (None, Instant::ZERO),
        }
    }

    /// Carries out the work that is due. Returns whether a pass has begun.
    pub(super) fn look(&mut self, member: &Arc<Member>, folder: &HeldData, now: Instant) -> bool {
        self.begin_repairs(member);
        let Some(interval) = self.interval else { return false };
        if self.due.is_none() {
            self.due = Some(now + self.read_note(member, folder, interval));
        }
        let has_ended = self.pass.as_ref().is_some_and(|(_, thread)| thread.is_finished());
        if has_ended {
            self.end_pass();
            let is_complete = member.repairs.scrubbing().age().is_some_and(|age| age < interval);
            self.due = Some(now + if is_complete { interval } else { interval.min(RETRY_PAUSE) });
        }
        if has_ended || now >= self.noted.1 + NOTE_INTERVAL {
            self.write_note(member, folder);
        }
        if self.pass.is_some() || self.due.is_some_and(|due| now < due) {
            return false;
        }
        self.due = Some(now + interval.min(RETRY_PAUSE));
        self.begin_pass(member, folder);
        true
    }

    /// Ends the running pass, and records how far it has come.
    pub(super) fn finish(mut self, member: &Member, folder: &HeldData) {
        self.end_pass();
        self.write_note(member, folder);
    }

    fn begin_repairs(&self, member: &Member) {
        for repair in self.log.take_repairs() {
            if repair.remedy == Remedy::EntriesDropped {
                member.driver.drop_damaged_log();
            }
            member.repairs.note(repair);
        }
        let of_state = member.reader().map(|reader| reader.engine().take_repairs());
        for repair in of_state.unwrap_or_default() {
            // The result is ignored: a failed flush stops the member.
            let _abandoned = member.driver.flush();
            member.repairs.note(repair);
        }
    }

    /// Returns the time until the first pass.
    fn read_note(&mut self, member: &Member, folder: &HeldData, interval: Duration) -> Duration {
        let now = seconds_now();
        let found = folder.note(NOTE).and_then(|text| ScrubSchedule::decode(&text));
        // A damaged note is a good reason to begin at once.
        let ended = if folder.path().join(NOTE).exists() { 0 } else { now };
        let mut schedule = found.clone().unwrap_or(ScrubSchedule { ended, position: Vec::new() });
        // A clock that was ahead must not postpone scrubbing.
        schedule.ended = schedule.ended.min(now);
        let age = Duration::from_secs(now - schedule.ended);
        member.repairs.scrubbing().schedule = Some(schedule);
        self.noted.0 = found;
        self.write_note(member, folder);
        interval.saturating_sub(age)
    }

    fn write_note(&mut self, member: &Member, folder: &HeldData) {
        self.noted.1 = member.driver.now();
        let schedule = member.repairs.scrubbing().schedule.clone();
        let Some(changed) = schedule.filter(|it| Some(it) != self.noted.0.as_ref()) else { return };
        if let Err(error) = folder.set_note(NOTE, &changed.encode()) {
            defer(Level::WARN, move || warn!(%error, "cannot record the progress of scrubbing"));
        }
        self.noted.0 = Some(changed);
    }

    fn begin_pass(&mut self, member: &Arc<Member>, folder: &HeldData) {
        match folder.scrub_identity(&self.identity.0, self.identity.1) {
            Ok(repair) => repair.into_iter().for_each(|repair| member.repairs.note(repair)),
            Err(error) => defer(Level::WARN, move || warn!(%error, "cannot scrub the identity")),
        }
        let (stop, stopped) = channel();
        let pass = ScrubPass { member: member.clone(), log: self.log.clone(), stopped };
        let body = move || {
            pass.member.driver.guard(THREAD, || {
                pass.run();
                Ok(())
            });
        };
        // Without a thread, the pass begins later.
        self.pass = spawn(THREAD, Duty::Background, body).ok().map(|thread| (stop, thread));
    }

    fn end_pass(&mut self) {
        if let Some((stop, thread)) = self.pass.take() {
            drop(stop);
            // A panic was caught in the thread, and has stopped the member.
            let _joined = thread.join();
        }
    }
}

impl Drop for Scrubber {
    fn drop(&mut self) {
        self.end_pass();
    }
}

/// One reading of all files.
struct ScrubPass {
    member: Arc<Member>,
    log: Arc<dyn LogReader>,
    stopped: Receiver<()>,
}

impl ScrubPass {
    fn run(&self) {
        let repairs = &self.member.repairs;
        let schedule = repairs.scrubbing().schedule.clone();
        let position = schedule.map(|it| it.position).unwrap_or_default();
        // Opening verifies the log, so only the state decides when the next pass is due.
        let is_state_read = self.repeat(position, |from| self.step_in_state(from));
        let is_log_read = self.repeat(Vec::new(), |from| self.log.scrub(from));
        if is_state_read && is_log_read {
            repairs.scrubbing().count += 1;
            let member = self.member.member_id;
            defer(Level::INFO, move || info!(%member, "all files were scrubbed"));
        }
    }

    fn step_in_state(&self, from: &[u8]) -> Result<ScrubStep, StorageError> {
        let Ok(reader) = self.member.reader().map(|reader| reader.clone()) else {
            return Ok(ScrubStep::default());
        };
        let step = || reader.engine().scrub(from, STEP_SIZE);
        // All of a damaged state is replaced.
        let scrubbed = match reader.damage().map_or_else(step, |_| Ok(ScrubStep::default())) {
            Err(damage) if damage.corruption().is_some() => {
                self.member.note_failure(damage.into());
                ScrubStep::default()
            }
            other => other?,
        };
        if let Some(schedule) = &mut self.member.repairs.scrubbing().schedule {
            schedule.position = scrubbed.next.clone().unwrap_or_default();
            if scrubbed.next.is_none() {
                schedule.ended = seconds_now();
            }
        }
        Ok(scrubbed)
    }

    /// Carries out steps with pauses between them. Returns whether the last step was reached.
    fn repeat(
        &self,
        mut position: Vec<u8>,
        step: impl Fn(&[u8]) -> Result<ScrubStep, StorageError>,
    ) -> bool {
        let mut pause = Duration::ZERO;
        while self.stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
            let begun = self.member.driver.now();
            let ScrubStep { size, next } = match step(&position) {
                Ok(scrubbed) => scrubbed,
                Err(error) => {
                    let member = self.member.member_id;
                    defer(Level::WARN, move || warn!(%member, %error, "scrubbing has failed"));
                    return false;
                }
            };
            self.member.repairs.scrubbing().size += size;
            let Some(next) = next else { return true };
            position = next;
            pause = self.member.driver.now().saturating_since(begun) * PAUSE_RATIO;
        }
        false
    }
}

impl ScrubSchedule {
    fn encode(&self) -> String {
        let position: String = self.position.iter().map(|byte| format!("{byte:02x}")).collect();
        format!("{} {position}", self.ended)
    }

    fn decode(text: &str) -> Option<Self> {
        let (ended, position) = text.split_once(' ')?;
        let byte = |at| u8::from_str_radix(position.get(at..at + 2)?, 16).ok();
        let position = (0..position.len()).step_by(2).map(byte).collect::<Option<_>>()?;
        Some(Self { ended: ended.parse().ok()?, position })
    }
}

fn seconds_now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

pub(crate) const NOTE: &str = "SCRUB";
const THREAD: &str = "quorate-scrub";

/// The bytes of one step. Closing the member waits for one step.
const STEP_SIZE: u64 = 8 << 20;

/// The scrubber works a tenth of the time, and so slows down on a busy disk.
const PAUSE_RATIO: u32 = 9;

/// How much of a pass is repeated after a crash.
const NOTE_INTERVAL: Duration = Duration::from_secs(10);

/// The pause after a failure that is no damage, such as a lack of file descriptors.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
