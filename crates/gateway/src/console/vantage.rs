//! The place from which a call looks at the cluster.

use quorate::Client;
use quorate::Operator;
use quorate::gateway::{GatewayHost, ServingMember};
use quorate::monitoring::Problem;

#[derive(Clone)]
pub(super) enum Vantage {
    /// A gateway, in the process of a member or a replica.
    Host(GatewayHost),
    /// The program `quorate`, with a connection to a member.
    Outside(Client),
}

impl Vantage {
    /// Returns the member of this process, if that has the data.
    pub(super) fn member(&self) -> Option<Operator> {
        match self {
            Self::Host(host) => host.member(),
            Self::Outside(_) => None,
        }
    }

    /// Returns a handle for questions about that member, or else about the one that serves.
    pub(super) fn own(&self) -> Client {
        match self {
            Self::Host(host) => Client::clone(&host.own()),
            Self::Outside(client) => client.clone(),
        }
    }

    /// See [`GatewayHost::inspector`].
    pub(super) fn inspector(&self, client: &Client) -> Client {
        match self {
            Self::Host(host) => host.inspector(client),
            Self::Outside(_) => client.clone(),
        }
    }

    /// Returns the problems of this process.
    pub(super) fn problems(&self) -> Vec<Problem> {
        match self {
            Self::Host(host) => host.problems(),
            Self::Outside(_) => Vec::new(),
        }
    }

    /// Returns the oldest readable revision, which only the pages show; 0 if it is not known.
    pub(super) async fn compacted(&self) -> i64 {
        let Self::Host(host) = self else { return 0 };
        ServingMember(host).figures().await.map_or(0, |store| store.compact_revision.max(0))
    }
}
