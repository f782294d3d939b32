//! The way from a client's hello to its welcome.

use std::sync::Arc;
use std::time::Duration;

use quorate_client::protocol::{Hello, PROTOCOL_VERSION, Refusal, Welcome};
use quorate_kv_api::{Api, COMMANDS_VERSION_MIN, Constraint, Credentials, Limits};
use quorate_types::since;

use super::{ClientHost, ClientIdentity};
use crate::client::Client;
use crate::error::Error;

/// Decides who the client is, and returns a handle with its rights and its welcome.
pub(super) async fn greet(
    host: Arc<ClientHost>,
    identity: ClientIdentity,
    hello: Hello,
) -> Result<(Client, Welcome), Refusal> {
    let own = &host.client;
    if hello.version < PROTOCOL_VERSION {
        // Beside members of its own release, it finds one that serves it.
        let is_final = own.backend().cluster_version() >= COMMANDS_VERSION_MIN;
        let reason = format!("it needs protocol version {PROTOCOL_VERSION}: update the client");
        return Err(Refusal { is_final, reason });
    }
    // This also lets the member catch up with what the client has seen elsewhere.
    let mut members = own.known_members().await.map_err(for_now)?;
    // The members of a new cluster announce their versions within moments.
    let until = own.now() + VERSION_WITHIN;
    while own.backend().cluster_version() < since::RECEIPTS {
        if own.now() >= until {
            return Err(for_now("not all members have started with a version for remote clients"));
        }
        own.after(VERSION_INTERVAL).await.map_err(for_now)?;
        members = own.known_members().await.map_err(for_now)?;
    }
    // Plain text lets every process join as a member, so a replica needs no proof either.
    let may_be_replica =
        hello.is_of_replica() || own.backend().cluster_version() < since::MARKED_REPLICAS;
    let identity = match identity {
        ClientIdentity::Guest if may_be_replica => ClientIdentity::Application,
        other => other,
    };
    let client = identify(&host, identity, hello.login).await?;
    let status = own.status().await.map_err(for_now)?;
    let limits = &host.options.limits;
    let of_member = *own.backend().limits();
    let welcome = Welcome {
        version: PROTOCOL_VERSION,
        cluster: status.cluster_id.get(),
        member: status.member_id.get(),
        zone: host.options.zone.clone(),
        user: client.backend().caller().user().map(str::to_owned),
        limits: Limits { watches_max: of_member.watches_max.min(limits.watches_max), ..of_member },
        requests_max: limits.requests_max,
        requests_size_max: limits.request_bytes_max.bytes(),
        confirmed_revision: members.is_current.then_some(members.header.revision),
        heartbeat: host.first_heartbeat(&status, &members),
    };
    Ok((client, welcome))
}

async fn identify(
    host: &ClientHost,
    identity: ClientIdentity,
    login: Option<(String, String)>,
) -> Result<Client, Refusal> {
    let own = &host.client;
    let narrowed =
        |constraint| Client::over(own.backend().narrowed(constraint), own.runtime(), own.timeout());
    let Some((user, password)) = login else {
        return match identity {
            ClientIdentity::Application => Ok(own.clone()),
            ClientIdentity::User(user) => Ok(narrowed(Constraint::User(user))),
            ClientIdentity::Guest => {
                Ok(narrowed(Constraint::Client(Credentials::anonymous(Api::V3))))
            }
            ClientIdentity::Anonymous => Err(for_good("it needs a user and a password")),
        };
    };
    let authenticator = host.options.authenticator.as_ref();
    let login = authenticator.ok_or_else(|| for_good("it has no users"))?.log_in(&user, &password);
    login.await.map_err(|error| match error {
        Error::Refused(cause) if password.ends_with(['\n', '\r']) => {
            for_good(format!("{cause}; the password ends with a newline, as files do"))
        }
        Error::Refused(cause) => for_good(cause),
        other => for_now(other),
    })
}

/// Returns a refusal after which the client tries again.
pub(super) fn for_now(reason: impl ToString) -> Refusal {
    Refusal { is_final: false, reason: reason.to_string() }
}

fn for_good(reason: impl ToString) -> Refusal {
    Refusal { is_final: true, reason: reason.to_string() }
}

const VERSION_WITHIN: Duration = Duration::from_secs(2);
const VERSION_INTERVAL: Duration = Duration::from_millis(50);
