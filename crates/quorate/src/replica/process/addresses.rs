//! Keeps the addresses of the members known, also through a restart, for an outage of the DNS.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use quorate_streams::resolver;
use quorate_supervisor::internal::{NotedAddress, ReplicaNote, Supervisor};
use quorate_types::Instant;

use super::host::ProcessHost;
use super::lister::Location;
use crate::address;
use crate::config::{Config, Network};

pub(super) struct AddressKeeper {
    /// Whether the replica resolves names itself.
    has_dns: bool,
    next_look: Instant,
}

impl AddressKeeper {
    pub(super) fn new(config: &Config, note: &ReplicaNote) -> Self {
        for noted in note.addresses.iter().filter(|noted| !noted.records.is_empty()) {
            resolver::recall(&noted.address, records_of(noted));
        }
        Self {
            has_dns: matches!(config.network, Network::Tcp(_)) && !config.dialer.is_custom(),
            next_look: Instant::ZERO,
        }
    }

    /// Renews the records of the members, and notes them.
    pub(super) fn look(
        &mut self,
        own: &Location,
        supervisor: &mut Supervisor,
        host: &mut ProcessHost,
        now: Instant,
    ) {
        let members = supervisor.needed_addresses();
        let is_due = now >= self.next_look && !members.is_empty();
        if is_due {
            self.next_look = now + LOOK_INTERVAL;
            if self.has_dns {
                members.iter().for_each(|member| resolver::refresh(member));
            }
        }
        let is_outage =
            self.has_dns && members.iter().any(|member| resolver::failure(member).is_some());
        if is_outage {
            let heard = supervisor.heard_records(now).into_iter();
            for noted in heard
                .filter(|noted| noted.address != own.address && members.contains(&noted.address))
            {
                resolver::recall(&noted.address, records_of(noted));
            }
            if own.listens_anywhere {
                let direct = address::without_name(&own.address, Ipv4Addr::UNSPECIFIED.into());
                let records =
                    address::each(&direct).flat_map(|each| address::parts(each).1.parse());
                resolver::recall(&own.address, records.collect());
            }
        }
        if is_due || is_outage {
            let noted = members.into_iter().map(|address| self.describe(address));
            supervisor.note_addresses(noted.collect(), is_outage, host);
        }
    }

    fn describe(&self, address: String) -> NotedAddress {
        let mut records = Vec::new();
        if self.has_dns {
            records.extend(resolver::last_good(&address).iter().map(ToString::to_string));
            records.sort();
        }
        NotedAddress { address, records }
    }
}

fn records_of(noted: &NotedAddress) -> Vec<SocketAddr> {
    noted.records.iter().flat_map(|record| record.parse()).collect()
}

/// Each look costs a lookup for each member.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
