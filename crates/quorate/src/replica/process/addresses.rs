//! Keeps the addresses of the members known, also through a restart, for an outage of the DNS.

use std::time::Duration;

use quorate_streams::resolver;
use quorate_types::Instant;

use crate::config::{Config, Network};
use crate::replica::report::{NotedAddress, ReplicaNote};

pub(super) struct AddressKeeper {
    /// Whether the replica resolves names itself.
    has_dns: bool,
    next_look: Instant,
}

impl AddressKeeper {
    pub(super) fn new(config: &Config, note: &ReplicaNote) -> Self {
        for noted in note.addresses.iter().filter(|it| !it.records.is_empty()) {
            resolver::recall(
                &noted.address,
                noted.records.iter().flat_map(|it| it.parse()).collect(),
            );
        }
        Self {
            has_dns: matches!(config.network, Network::Tcp(_)) && !config.dialer.is_custom(),
            next_look: Instant::ZERO,
        }
    }

    /// Returns what the note should have, if a look is due.
    pub(super) fn look(
        &mut self,
        members: impl FnOnce() -> Vec<String>,
        now: Instant,
    ) -> Option<Vec<NotedAddress>> {
        let members =
            (now >= self.next_look).then(members).filter(|members| !members.is_empty())?;
        self.next_look = now + LOOK_INTERVAL;
        let noted = |address: String| {
            let mut records = Vec::new();
            if self.has_dns {
                records.extend(resolver::last_good(&address).iter().map(ToString::to_string));
                records.sort();
                resolver::refresh(&address);
            }
            NotedAddress { address, records }
        };
        Some(members.into_iter().map(noted).collect())
    }
}

/// Each look costs a lookup for each member.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
