//! Carries the bytes of a connection through the faults of links and of calls.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use parking_lot::Mutex;

use super::{CALLER, KEEPALIVE_TIME, Wire, WireEnd};
use crate::service::aim::{self, AimedCall, CallMoment};
use crate::service::executor::{self, ProcessId, sleep};
use crate::service::mishaps::{self, MishapKind, strikes};
use crate::service::summary::Occurrence;
use crate::service::{journal, links};
use crate::sim::{millis, secs};

/// What becomes of some bytes.
enum PacketFate {
    Delivered,
    /// The connection is reset.
    Broken,
    /// The receiver gets nothing more, and does not notice.
    Swallowed,
}

/// Moves all that one end has written to the other one.
pub(super) async fn carry(wire: Arc<Mutex<Wire>>, side: usize) {
    loop {
        let size = next_size(&wire.lock(), side);
        match travel(&wire, side, size).await {
            PacketFate::Delivered => {}
            PacketFate::Broken => break,
            PacketFate::Swallowed => return,
        }
        let mut locked = wire.lock();
        locked.is_detached &= side == CALLER;
        let is_detached = locked.is_detached;
        let [sender, receiver] = locked.split(side);
        receiver.inbound.unsplit(sender.outbound.split_to(size));
        let is_last = sender.has_shut_down && sender.outbound.is_empty();
        receiver.has_received_all = is_last && !(is_detached && sender.is_closed);
        receiver.reader.take().into_iter().for_each(Waker::wake);
        if is_last && !receiver.has_received_all {
            executor::spawn(executor::SIMULATION, reset_later(wire.clone()));
        }
        // A writer must not wait for an end that reads no more. That end's last bytes come first.
        let refuses =
            |it: &WireEnd| it.is_closed && it.outbound.is_empty() && !it.inbound.is_empty();
        if refuses(sender) || refuses(receiver) {
            break;
        }
        if sender.outbound.is_empty() {
            sender.is_sending = false;
            return;
        }
    }
    wire.lock().ends.iter_mut().for_each(WireEnd::reset);
}

/// Returns how many bytes arrive together. A socket at times gets only the first segment.
fn next_size(wire: &Wire, side: usize) -> usize {
    let size = wire.ends[side].outbound.len();
    let is_split = size > SEGMENT_SIZE
        && wire.ends[1 - side].keepalive.is_some()
        && executor::with_process(executor::SIMULATION, |it| it.random.chance(250_000));
    if is_split { SEGMENT_SIZE } else { size }
}

async fn reset_later(wire: Arc<Mutex<Wire>>) {
    sleep(DETACHED_TIME_MAX).await;
    wire.lock().ends.iter_mut().for_each(WireEnd::reset);
}

async fn travel(wire: &Mutex<Wire>, side: usize, size: usize) -> PacketFate {
    let [from, to] = wire.lock().split(side).map(|end| end.process);
    let of_call = wire.lock().calls.machines().filter(|_| size > 0 && from != to);
    let fate = match of_call {
        Some([caller, server]) if strikes(MishapKind::Down, caller, server).is_some() => {
            PacketFate::Broken
        }
        Some(machines) if side == CALLER => {
            await_stall(wire, from, size).await;
            hinder_request(wire, machines).await
        }
        Some(machines) => hinder_response(wire, machines).await,
        None => PacketFate::Delivered,
    };
    links::travel(from.machine, to.machine).await;
    if wire.lock().ends.iter().any(|end| end.is_silent) {
        // Without a keepalive, only a write reveals that the peer is gone.
        let is_unnoticed = |end: &WireEnd| !end.is_silent && end.keepalive == Some(false);
        if is_unnoticed(&wire.lock().ends[1 - side]) {
            return PacketFate::Swallowed;
        }
        sleep(KEEPALIVE_TIME).await;
        return PacketFate::Broken;
    }
    let wire = wire.lock();
    if (wire.ends[side].is_reset && !wire.is_detached)
        || links::breaks_connection(from.machine, to.machine)
    {
        return PacketFate::Broken;
    }
    if of_call.is_some() && side != CALLER && matches!(fate, PacketFate::Delivered) {
        spring_trap(&wire, to, CallMoment::Result, size);
    }
    fate
}

/// Lets a fault interrupt the call of these bytes. Returns for how long the process then stalls.
fn spring_trap(
    wire: &Wire,
    process: ProcessId,
    moment: CallMoment,
    size: usize,
) -> Option<Duration> {
    // In other protocols than HTTP/1, the size is the only hint at the kind of a call.
    let other = || ("a call on a socket".to_owned(), (size as u64).pow(3).ilog2());
    let (text, variant) = wire.calls.request().map_or_else(other, |request| (request, 0));
    let call = AimedCall { process, moment, text: &text, variant, is_of_service: true };
    let lasting = aim::spring_trap(&call)?;
    journal::note_interruption(process.machine, moment, &text);
    Some(lasting)
}

/// Lets a stall come before a request. That leaves shortly before its sender runs again, because
/// the sender would find its timeout passed, and cancel the request.
async fn await_stall(wire: &Mutex<Wire>, sender: ProcessId, size: usize) {
    let stall = spring_trap(&wire.lock(), sender, CallMoment::Request, size);
    if let Some(lasting) = stall {
        sleep(lasting.saturating_sub(HEAD_START)).await;
    }
}

async fn hinder_request(wire: &Mutex<Wire>, [caller, server]: [usize; 2]) -> PacketFate {
    let request = wire.lock().calls.take_fresh();
    if request.as_deref().is_some_and(mishaps::release) {
        return PacketFate::Delivered;
    }
    if let Some(left) = strikes(MishapKind::Slow, caller, server) {
        wire.lock().is_detached |= request.is_some();
        sleep(mishaps::draw_delay(LATENESS_MAX).min(left)).await;
    } else if let Some(request) = request.clone().filter(|it| !it.starts_with("GET "))
        && let Some(left) = strikes(MishapKind::Duplicate, caller, server)
    {
        wire.lock().is_detached = true;
        wire.lock().ends[CALLER].reset();
        mishaps::await_repetition(request, left).await;
    } else {
        return PacketFate::Delivered;
    }
    request.into_iter().for_each(|it| journal::log(server, format!("only now gets {it}")));
    PacketFate::Delivered
}

async fn hinder_response(wire: &Mutex<Wire>, [caller, server]: [usize; 2]) -> PacketFate {
    if strikes(MishapKind::LostResponse, caller, server).is_some() {
        Occurrence::LostResponse.note();
        return PacketFate::Broken;
    }
    if let Some(left) = strikes(MishapKind::Hung, caller, server) {
        // Only one call waits on a connection of HTTP/1, and its timeout closes that.
        let is_socket = wire.lock().ends[CALLER].keepalive.is_some();
        if is_socket && wire.lock().calls.request().is_some() {
            return PacketFate::Swallowed;
        }
        sleep(left).await;
    }
    PacketFate::Delivered
}

/// That of TCP on Ethernet.
const SEGMENT_SIZE: usize = 1_448;

/// Enough for a request to arrive and to have its effect.
const HEAD_START: Duration = millis(200);

/// More than most timeouts, and than the default claim of a job.
const LATENESS_MAX: Duration = secs(60);

/// For how long a server may work on a request whose caller is gone.
const DETACHED_TIME_MAX: Duration = secs(15);
