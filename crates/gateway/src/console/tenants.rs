//! The calls about users, roles, and the limits of prefixes.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use quorate::auth::{Access, Permission};
use quorate::gateway::GatewayHost;
use quorate::limits::Usage;
use quorate_kv_api::{ROOT, prefix_end};
use serde::Deserialize;
use serde_json::{Value, json};

use super::failure::Failure;
use super::spans::{confirm_rights, may_read_prefix};
use super::visitor::Visitor;
use super::wire::{self, Binary};

#[derive(Deserialize)]
pub(super) struct NameFilter {
    /// The start of the names.
    prefix: Binary,
}

/// Returns users and roles: all for root, and else the visitor's own.
pub(super) async fn users(visitor: &Visitor, filter: NameFilter) -> Result<Value, Failure> {
    let auth = visitor.client.auth();
    let (mut user_names, mut role_names) = match &visitor.user {
        Some(user) if visitor.readable.is_some() => (vec![user.clone()], Vec::new()),
        _ => (auth.users().await?, auth.roles().await?),
    };
    let mut is_complete = true;
    for names in [&mut user_names, &mut role_names] {
        names.retain(|name| name.as_bytes().starts_with(&filter.prefix.0));
        is_complete &= names.len() <= ROWS_MAX;
        names.truncate(ROWS_MAX);
    }
    let granted = try_join_all(user_names.iter().map(|name| auth.roles_of(name))).await?;
    let mut role_names = BTreeSet::from_iter(role_names);
    role_names.extend(granted.iter().flatten().cloned());
    // This role need not exist, and has all rights whatever it lists.
    let root = role_names.take(ROOT).map(|name| json!({ "name": name, "permissions": null }));
    let permissions = try_join_all(role_names.iter().map(|it| auth.permissions_of(it))).await?;
    let roles = role_names.iter().zip(permissions).map(|(name, all)| {
        json!({ "name": name, "permissions": all.iter().map(permission).collect::<Value>() })
    });
    let users = user_names.iter().zip(granted);
    let users = users.map(|(name, roles)| json!({ "name": name, "roles": roles }));
    Ok(json!({
        "users": users.collect::<Value>(),
        "roles": root.into_iter().chain(roles).collect::<Value>(),
        "isComplete": is_complete,
    }))
}

fn permission(permission: &Permission) -> Value {
    let Permission { key, range_end, .. } = permission;
    let scope = match &range_end[..] {
        b"" => "key",
        b"\0" if key[..] <= b"\0"[..] => "all",
        b"\0" => "from",
        end if prefix_end(key) == end => "prefix",
        _ => "range",
    };
    json!({
        "reads": permission.access().includes(Access::Read),
        "writes": permission.access().includes(Access::Write),
        "scope": scope,
        "key": wire::binary(key),
        "end": wire::binary(range_end),
    })
}

/// Returns the limited prefixes that the visitor may read, the fullest first.
pub(super) async fn limits(
    host: &GatewayHost,
    visitor: &Visitor,
    filter: NameFilter,
) -> Result<Value, Failure> {
    let mut all = host.list_usage(filter.prefix.0).await?;
    all.retain(|usage| may_read_prefix(visitor, &usage.prefix));
    confirm_rights(visitor).await?;
    all.sort_by_key(|usage| std::cmp::Reverse(percent_used(usage)));
    let rows = all.iter().take(ROWS_MAX).map(|usage| {
        json!({
            "prefix": wire::binary(&usage.prefix),
            "keys": usage.keys,
            "keysMax": usage.limits.keys_max,
            "bytes": usage.bytes,
            "bytesMax": usage.limits.bytes_max,
            "oldBytes": usage.old_bytes,
            "writesMax": usage.limits.writes_per_second_max,
            "watchesMax": usage.limits.watches_max,
        })
    });
    Ok(json!({ "rows": rows.collect::<Value>(), "isComplete": all.len() <= ROWS_MAX }))
}

fn percent_used(usage: &Usage) -> Option<u64> {
    let percent = |used: u64, max: Option<u64>| Some(used.saturating_mul(100) / max?.max(1));
    percent(usage.keys, usage.limits.keys_max).max(percent(usage.bytes, usage.limits.bytes_max))
}

/// The rows of one page. A filter finds the others.
const ROWS_MAX: usize = 200;
