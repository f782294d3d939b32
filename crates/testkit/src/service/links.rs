//! The links between machines, which members, remote clients and services share.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use super::executor::{self, now};
use super::local::run_local;
use crate::rng::{Purpose, Stream};
use crate::sim::millis;

#[derive(Default)]
pub(crate) struct Links {
    pub(super) seed: u64,
    /// The longest time of a packet, without faults and with them.
    pub(crate) delay_max: Duration,
    pub(crate) lost_ppm: u64,
    pub(crate) last_loss: Duration,
    /// The chance that a connection breaks instead of delivering its next bytes.
    pub(super) reset_ppm: u64,
    /// The time of each KiB of a snapshot. It stands for a state that is far larger.
    pub(crate) bulk_time: Duration,
    /// Until then replicas exchange no reports, and only their members reach each other.
    pub(crate) contacts_cut_until: Duration,
    /// Until then only the replicas reach each other, and not their members.
    pub(crate) messages_cut_until: Duration,
    /// The further time of the messages of these members. Their clients are then ahead of them.
    pub(crate) lag: Duration,
    pub(crate) lagging: Vec<usize>,
    /// Whether the name that stands for all replicas fails to resolve.
    pub(crate) is_dns_down: bool,
    /// Whether the source of the replicas fails.
    pub(crate) is_source_down: bool,
    links: BTreeMap<(usize, usize), Link>,
}

/// One direction between two machines.
struct Link {
    /// Its own, so that traffic elsewhere does not change it.
    noise: Stream,
    cut_until: Duration,
    last_arrival: Duration,
    last_message: Duration,
}

run_local! {
    pub(crate) static LINKS: RefCell<Links>;
}

impl Links {
    fn link(&mut self, from: usize, to: usize) -> &mut Link {
        self.links.entry((from, to)).or_insert_with(|| Link {
            noise: Stream::new(self.seed, Purpose::Link, from as u64, to as u64),
            cut_until: Duration::ZERO,
            last_arrival: Duration::ZERO,
            last_message: Duration::ZERO,
        })
    }
}

pub(super) fn cut(from: usize, to: usize, lasting: Duration) {
    LINKS.with_borrow_mut(|links| {
        let link = links.link(from, to);
        link.cut_until = link.cut_until.max(now().saturating_add(lasting));
    });
}

pub(super) fn restore(from: usize, to: usize) {
    LINKS.with_borrow_mut(|links| links.link(from, to).cut_until = Duration::ZERO);
}

pub(super) fn is_cut(from: usize, to: usize) -> bool {
    LINKS.with_borrow(|links| links.links.get(&(from, to)).is_some_and(|it| now() < it.cut_until))
}

/// Ends all cuts and losses.
pub(crate) fn heal() {
    LINKS.with_borrow_mut(|links| {
        links.lost_ppm = 0;
        links.links.values_mut().for_each(|link| link.cut_until = Duration::ZERO);
    });
}

/// Returns how long a packet takes; `None` if it is lost. Packets keep their order.
pub(super) fn delay(from: usize, to: usize) -> Option<Duration> {
    if from == to {
        return Some(LOOPBACK_DELAY);
    }
    LINKS.with_borrow_mut(|links| {
        let Links { delay_max, lost_ppm, .. } = *links;
        let link = links.link(from, to);
        if now() < link.cut_until || link.noise.chance(lost_ppm) {
            links.last_loss = now();
            return None;
        }
        let arrival = now() + link.noise.duration(delay_max / 4, delay_max);
        link.last_arrival = link.last_arrival.max(arrival);
        Some(link.last_arrival - now())
    })
}

/// Returns when a message between members arrives; `None` if it is lost.
pub(super) fn arrival_of_message(from: usize, to: usize) -> Option<Duration> {
    let arrival = now() + delay(from, to)?;
    LINKS.with_borrow_mut(|links| {
        if now() < links.messages_cut_until {
            links.last_loss = now();
            return None;
        }
        let lag = links.lag * u32::from(links.lagging.iter().any(|it| [from, to].contains(it)));
        let link = links.link(from, to);
        link.last_message = link.last_message.max(arrival + lag);
        Some(link.last_message)
    })
}

/// Waits until a packet has arrived that is repeated while it is lost.
pub(super) async fn travel(from: usize, to: usize) {
    loop {
        match delay(from, to) {
            Some(delay) => return executor::sleep(delay).await,
            None => executor::sleep(RETRANSMISSION).await,
        }
    }
}

pub(super) fn breaks_connection(from: usize, to: usize) -> bool {
    LINKS.with_borrow_mut(|links| {
        let reset_ppm = links.reset_ppm;
        from != to && links.link(from, to).noise.chance(reset_ppm)
    })
}

const LOOPBACK_DELAY: Duration = Duration::from_micros(20);

/// The shortest timeout of TCP on Linux.
const RETRANSMISSION: Duration = millis(200);
