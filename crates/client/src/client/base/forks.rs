//! The calls that send another command until the cluster has version 9.
//!
//! - A plain typed put over a value that its transaction has read is refused if that value expires.
//!   Until then it ends the expiry, as in release 0.1.4.
//! - The program and the console name the time to live that their put keeps. Until then they keep
//!   it in silence.
//!
//! Members fork, too. Only from version 9 on has a tick a time of day, a command the time of its
//! proposal, and the lease of a replica its user. Until then they take each client in plain text
//! for a replica. Delete all this when [`COMMANDS_VERSION_MIN`] is 9.

use std::time::Duration;

use bytes::Bytes;
use quorate_kv_api::extended::ExtendedRequest;
use quorate_kv_api::{COMMANDS_VERSION_MIN, Command, Response, ViewQuery};
use quorate_types::since;

use crate::client::base::backend::Backend;
use crate::client::base::pending::Pending;
use crate::client::{Client, IN_KIND};

/// Submits a command in the form that all members of the cluster know.
pub(super) fn submit(
    backend: &dyn Backend,
    mut command: Command,
    timeout: Duration,
) -> Pending<Response> {
    let since = command.since();
    if since > COMMANDS_VERSION_MIN && backend.cluster_version() < since {
        match &mut command {
            Command::Extended(request) => allow_ending_expiries(request),
            Command::Group(group) => {
                for grouped in &mut group.transactions {
                    allow_ending_expiries(&mut grouped.request);
                }
            }
            _ => {}
        }
    }
    backend.submit(command, timeout)
}

/// Reads the whole time to live of a key from the member's own state, if the cluster reports it.
pub(crate) fn ttl(client: &Client, key: Bytes) -> Pending<Option<Duration>> {
    if client.backend.cluster_version() < since::GUARDED_EXPIRIES {
        return Pending::ready(Ok(None));
    }
    client.view(ViewQuery::Ttl(key)).then(|response| match response {
        Response::Ttl(0) => Ok(None),
        Response::Ttl(ttl_ms) => Ok(Some(Duration::from_millis(ttl_ms))),
        _ => unreachable!("{IN_KIND}"),
    })
}

fn allow_ending_expiries(request: &mut ExtendedRequest) {
    for options in &mut request.options {
        options.unless_expiring = false;
    }
}
