//! The thread that calls the source of a replica, which may block for long.

use std::net::IpAddr;
use std::sync::Weak;
use std::time::Duration;

use quorate_raft_node::driver::contain;
use quorate_runtime::threads;
use quorate_supervisor::Listing;

use super::Shared;
use crate::address::interface_ips;
use crate::replica::settings::Replicas;
use crate::replica::source::{Source, ips_of};

/// Where a replica is.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) address: String,
    /// Whether that name may resolve to something else here than for the others.
    pub(super) listens_anywhere: bool,
    /// The IP address that the listener has got from that name.
    pub(super) ip: Option<IpAddr>,
}

pub(super) struct Lister {
    replicas: Replicas,
    /// Whether the configuration has no address.
    finds_address: bool,
    last: Option<Listing>,
}

impl Lister {
    pub(super) fn new(replicas: Replicas, finds_address: bool) -> Self {
        Self { replicas, finds_address, last: None }
    }

    pub(super) fn run(mut self, shared: &Weak<Shared>) {
        while let Some(shared) =
            shared.upgrade().filter(|shared| shared.state.lock().outcome.is_none())
        {
            let result = contain(|| self.list(&shared));
            let result = result.unwrap_or_else(|| Err("the source has panicked".to_owned()));
            let mut state = shared.state.lock();
            state.source_failure = result.as_ref().err().cloned();
            state.listing = result.ok().or(state.listing.take());
            let pause = if state.readiness.is_ready() { LIST_INTERVAL } else { LIST_INTERVAL / 4 };
            drop(state);
            shared.changed.notify_all();
            drop(shared);
            threads::sleep(pause);
        }
    }

    /// Returns the listing. If that has changed and lacks this replica, it looks for its address.
    fn list(&mut self, shared: &Shared) -> Result<Listing, String> {
        let source = &self.replicas.source;
        // The name of a pod may resolve late, or to its former address.
        if matches!(source, Source::StatefulSet(_)) && std::mem::take(&mut self.finds_address) {
            let address = source.own_address(Ok(&Listing::default()))?;
            shared.state.lock().location =
                Some(Location { address, listens_anywhere: true, ip: None });
        }
        let first = u64::from(self.replicas.first_ordinal);
        let listing = source.list(first..first + self.replicas.wish.voters as u64);
        let has_changed = std::mem::replace(&mut self.last, listing.clone().ok()) != self.last;
        let listed = || self.last.iter().flat_map(Listing::addresses);
        let own = shared.state.lock().location.clone();
        let address = match own {
            None => Some(source.own_address(listing.as_ref())?),
            Some(own)
                if self.finds_address
                    && has_changed
                    && listed().all(|each| *each != own.address) =>
            {
                source
                    .own_address(listing.as_ref())
                    .ok()
                    .filter(|found| listed().any(|each| each == found))
            }
            Some(Location { address, ip: Some(ip), .. }) if !interface_ips().contains(&ip) => {
                own_ip(&address).map(|_| address)
            }
            Some(_) => None,
        };
        if let Some(address) = address {
            // Debian maps the name of a machine to 127.0.1.1.
            let is_named = quorate_streams::resolver::name_in(&address).is_some();
            let is_local = |address: &String| ips_of(address).any(|ip| ip.is_loopback());
            let listens_anywhere = is_named && is_local(&address) && !listed().all(is_local);
            let ip = (is_named && !listens_anywhere).then(|| own_ip(&address)).flatten();
            shared.state.lock().location = Some(Location { address, listens_anywhere, ip });
        }
        listing
    }
}

fn own_ip(address: &str) -> Option<IpAddr> {
    let interfaces = interface_ips();
    ips_of(address).find(|ip| interfaces.contains(ip))
}

const LIST_INTERVAL: Duration = Duration::from_secs(1);
