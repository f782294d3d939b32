//! The threads that send snapshots, one for each receiving peer.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use quorate_runtime::duty::Duty;
use quorate_transport::{BulkSink, Transport};
use quorate_types::{Instant, MemberId, SnapshotPart};

use super::blocks::LENGTH_SIZE;
use super::{PeerSnapshot, SnapshotExchange};
use crate::core::{Input, SnapshotEnd};
use crate::driver::metrics::TransferMeter;
use crate::driver::pacer::Pacer;
use crate::driver::stop::{StopCause, StopSignal};
use crate::driver::threads::start_thread;
use crate::machine::{MachineError, SnapshotSource, go_on_after};

impl<R: Send + 'static> SnapshotExchange<R> {
    /// Sends the snapshot opened for `to` on a thread of its own, without the part that the peer
    /// already has, and reports the result.
    pub(in crate::driver) fn send(
        this: &Arc<Self>,
        to: MemberId,
        (head, after): (Bytes, SnapshotPart),
        transport: Arc<dyn Transport>,
        signal: &StopSignal,
    ) {
        let mut shelf = this.shelf.lock();
        if !shelf.opened.contains_key(&to) || shelf.sending.contains_key(&to) {
            drop(shelf);
            this.mailbox.report(Input::SnapshotSent { to, end: SnapshotEnd::Useless });
            return;
        }
        let snapshots = this.clone();
        let signal = signal.clone();
        let body = move || snapshots.run_sender(to, head, after, &*transport, &signal);
        match start_thread(SEND_THREAD, Duty::Consensus, body) {
            // An earlier thread for the same peer has ended, or is about to.
            Ok(sender) => {
                shelf.sending.insert(to, true);
                shelf.senders.insert(to, sender);
            }
            // No thread is available now; the leader retries later.
            Err(_) => {
                drop(shelf);
                this.mailbox.report(Input::SnapshotSent { to, end: SnapshotEnd::Broken });
            }
        }
    }

    fn run_sender(
        &self,
        to: MemberId,
        head: Bytes,
        after: SnapshotPart,
        transport: &dyn Transport,
        signal: &StopSignal,
    ) {
        let mut opened = self.shelf.lock().opened.remove(&to);
        let mut end = SnapshotEnd::Useless;
        signal.guard(SEND_THREAD, || {
            if let Some(opened) = &mut opened {
                match self.stream(opened, to, head, after, transport) {
                    Ok(ended) => end = ended,
                    Err(failure) => self.damage.check(failure).map_err(StopCause::Machine)?,
                }
            }
            Ok(())
        });
        if signal.cause().is_some() {
            self.mailbox.stop();
        }
        let mut shelf = self.shelf.lock();
        shelf.sending.remove(&to);
        if end != SnapshotEnd::Delivered && !shelf.closed {
            // The core decides whether to resume it.
            opened = opened.and_then(|opened| shelf.opened.insert(to, opened));
        }
        drop(shelf);
        drop(opened);
        self.mailbox.report(Input::SnapshotSent { to, end });
    }

    /// Streams all blocks that `to` does not have. Errors are those of this member; failures of the
    /// network or the peer are retried later.
    fn stream(
        &self,
        opened: &mut PeerSnapshot,
        to: MemberId,
        head: Bytes,
        after: SnapshotPart,
        transport: &dyn Transport,
    ) -> Result<SnapshotEnd, MachineError> {
        let source = &mut *opened.source;
        let is_wanted = || self.shelf.lock().is_wanted(to);
        if !go_on_after(source, &after, is_wanted)? {
            return Ok(SnapshotEnd::Useless);
        }
        let size_max = source.size_max()?;
        let held = after.size + after.blocks * LENGTH_SIZE as u64;
        let Ok(mut sink) = transport.open_bulk(to, head, size_max.saturating_sub(held)) else {
            return Ok(SnapshotEnd::Broken);
        };
        let transit = opened.transit.take();
        let transit = self.monitor.stream_begun(transit, (to, true), after, Some(size_max));
        let is_sent = self.send_blocks(source, &mut *sink, to, &transit, size_max)?;
        let has_arrived = is_sent && sink.finish().is_ok();
        let size = transit.done().bytes();
        if has_arrived {
            self.monitor.logger.snapshot_ended(to, true, size);
        } else {
            self.monitor.logger.snapshot_failed(to, true, format!("it broke after {size} bytes"));
        }
        opened.transit = Some(transit);
        Ok(if has_arrived { SnapshotEnd::Delivered } else { SnapshotEnd::Broken })
    }

    /// Sends the remaining blocks of a snapshot; false if the stream broke or must end.
    fn send_blocks(
        &self,
        source: &mut dyn SnapshotSource,
        sink: &mut dyn BulkSink,
        to: MemberId,
        transit: &TransferMeter,
        size_max: u64,
    ) -> Result<bool, MachineError> {
        let mut pacer = Pacer::new(&self.monitor);
        let logged = || self.monitor.metrics.log_written.load(Ordering::Relaxed);
        let logged_before = logged();
        // A resumed stream has used an unknown part of the log, and a limited one pauses anyway.
        let yields = source.part().blocks == 0 && self.shelf.lock().limit.is_none();
        while let Some(block) = source.next_block()? {
            if !self.write(sink, to, &block) {
                return Ok(false);
            }
            transit.moved(block.len());
            // The stream must end while the leader still has the log that follows it.
            let done = transit.done().bytes() as f64 / size_max as f64;
            let is_ahead = done >= (logged() - logged_before) as f64 / LOGGED_SIZE_MAX as f64;
            while yields
                && is_ahead
                && let Some(end) = pacer.paused_until()
            {
                if !self.wait_until(to, Some(end)) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Sends a block as fast as the rate limit allows. False if the stream broke or must end.
    fn write(&self, sink: &mut dyn BulkSink, to: MemberId, block: &[u8]) -> bool {
        let length = u32::try_from(block.len()).expect("blocks are at most 64 MiB long");
        let mut written = sink.write_all(&length.to_be_bytes());
        let limited = self.shelf.lock().limit.as_ref().map(|limit| limit.piece_size());
        for piece in block.chunks(limited.unwrap_or(usize::MAX)) {
            if written.is_err() || !self.wait_for_turn(to, piece.len()) {
                return false;
            }
            written = sink.write_all(piece);
            if limited.is_some() {
                // A transport buffers its input, and would otherwise send much of it at once.
                written = written.and_then(|()| sink.flush());
            }
        }
        written.is_ok()
    }

    /// Waits until `size` more bytes may be sent to `to`; false as soon as the stream must end.
    fn wait_for_turn(&self, to: MemberId, size: usize) -> bool {
        let clock = self.monitor.clock;
        let turn =
            self.shelf.lock().limit.as_mut().map(|limit| limit.admit(size as u64, clock.now()));
        self.wait_until(to, turn)
    }

    /// Waits until a time, if there is one. Returns whether the stream is still wanted.
    fn wait_until(&self, to: MemberId, turn: Option<Instant>) -> bool {
        let clock = self.monitor.clock;
        let mut shelf = self.shelf.lock();
        while shelf.is_wanted(to) {
            let Some(turn) = turn.filter(|turn| clock.now() < *turn) else { return true };
            let _turn_or_end = self.ended.wait_deadline(&mut shelf, clock.deadline(turn));
        }
        false
    }
}

const SEND_THREAD: &str = "quorate-snap";

/// A stream yields to writes as long as it will end before the log has grown by this much: half of
/// the default of `log_hold_size`.
const LOGGED_SIZE_MAX: u64 = 512 << 20;
