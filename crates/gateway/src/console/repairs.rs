//! The calls that repair: they revoke a lease, compact, clear an alarm, and stream a backup.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use quorate::Client;
use quorate::api::{AlarmAction, AlarmRequest, AlarmType};
use quorate::gateway::GatewayHost;
use quorate_kv_api::AuthQuery;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::failure::Failure;
use super::selection::Point;
use super::wire::Id;
use crate::login::require;
use crate::services::snapshot;

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "camelCase")]
pub(super) enum Repair {
    Revoke { lease: Id },
    Compact { until: Point },
    Clear { alarm: Alarm },
}

/// The alarms of one kind, of all members.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Alarm {
    NoSpace,
    Corrupt,
}

pub(super) async fn repair(client: &Client, repair: Repair) -> Result<Value, Failure> {
    match repair {
        Repair::Revoke { lease } => {
            client.lease_revoke(lease.0.cast_signed()).await?;
        }
        Repair::Compact { until } => {
            let revision = client.revision_at(until).await?;
            client.compact(revision).await?;
            return Ok(json!({ "revision": revision }));
        }
        Repair::Clear { alarm } => {
            require(client, AuthQuery::MayAdminister).await?;
            let alarm = i32::from(match alarm {
                Alarm::NoSpace => AlarmType::NoSpace,
                Alarm::Corrupt => AlarmType::Corrupt,
            });
            let action = AlarmAction::Deactivate.into();
            for raised in client.alarms().await?.alarms {
                if raised.alarm == alarm {
                    let member_id = raised.member_id;
                    client.alarm_with(AlarmRequest { action, member_id, alarm }).await?;
                }
            }
        }
    }
    Ok(json!({}))
}

/// Streams the file of `etcdctl snapshot save`. After an error the browser discards the download.
pub(super) async fn backup(host: &GatewayHost, client: &Client) -> Result<Response, Failure> {
    let client = host.inspector(client);
    require(&client, AuthQuery::MayAdminister).await?;
    let revision = client.catch_up().await?.revision;
    let member = host.member().ok_or_else(|| Failure::unavailable(crate::refusal::NO_DATA))?;
    let parts = snapshot::stream_for(member.backup_source(), client);
    let headers = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (CONTENT_DISPOSITION, format!("attachment; filename=quorate-{revision}.db")),
    ];
    Ok((headers, Body::from_stream(parts.map(|part| part.map(|it| it.blob)))).into_response())
}
