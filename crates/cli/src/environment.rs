//! The variables of a replica, by which the program needs no address and no credentials in a pod.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::CommandFactory as _;
use quorate::ReplicaSettings;

use crate::arguments::{Arguments, ClusterAccess};
use crate::direct::is_address;

/// Inserts the address of the replicas, or the URL of their archive, if the command lacks that.
pub(crate) fn with_first_argument(mut words: Vec<OsString>) -> Vec<OsString> {
    let root = Arguments::command().ignore_errors(true);
    let Ok(matches) = root.clone().try_get_matches_from(&words) else { return words };
    let (mut command, mut matches, mut position) = (&root, &matches, 0);
    while let Some((name, inner)) = matches.subcommand() {
        let offset = words[position + 1..].iter().position(|word| word == name);
        let Some((found, offset)) = command.find_subcommand(name).zip(offset) else { return words };
        (command, matches, position) = (found, inner, position + 1 + offset);
    }
    let given = |id: &clap::Id| matches.try_get_raw(id.as_str()).ok()??.next();
    let mut positionals = command.get_positionals().map(clap::Arg::get_id);
    let Some(first) = positionals.next() else { return words };
    let text = given(first).map(|word| word.to_string_lossy());
    let names_cluster = |text: &str| text.split(',').any(|part| is_address(part.trim()));
    let inserted = match (first.as_str(), text.as_deref()) {
        ("address", text) if !text.is_some_and(names_cluster) => addresses(),
        ("source", text) if command.get_name() == "dump" => {
            let is_source = |it| names_cluster(it) || it.contains("://") || Path::new(it).exists();
            if text.is_some_and(is_source) { None } else { addresses() }
        }
        ("archive", None) => variable("QUORATE_ARCHIVE_URL"),
        _ => None,
    };
    words.splice(position + 1..position + 1, inserted.map(OsString::from));
    words
}

/// Returns where the replicas are.
fn addresses() -> Option<String> {
    let sources = ["DNS", "STATEFUL_SET", "LIST"].map(|it| format!("QUORATE_REPLICAS_{it}"));
    let listed = sources.iter().find_map(|name| variable(name)).map(|text| {
        Vec::from_iter(text.split([',', ' ', '\n']).filter(|it| !it.is_empty())).join(",")
    });
    let alone = || variable("QUORATE_ADDRESS").unwrap_or(ReplicaSettings::LONE_ADDRESS.into());
    listed.or_else(|| variable("QUORATE_ALONE").map(|_| alone()))
}

/// Returns the secret with which the replicas admit clients.
pub(crate) fn secret() -> Option<OsString> {
    let names = ["REMOTE_CLIENTS_SECRET", "SECRET", "SECURITY_SECRET", "SECURITY_SECRETS_OWN"];
    let mut values = names.into_iter().filter_map(|it| std::env::var_os(format!("QUORATE_{it}")));
    values.find(|secret| !secret.is_empty())
}

/// Adds the certificate of the replica to credentials that have none.
pub(crate) fn with_certificate(given: &ClusterAccess) -> ClusterAccess {
    let path = |part: &str| variable(&format!("QUORATE_SECURITY_TLS_{part}")).map(PathBuf::from);
    if given.cacert.is_some() || given.cert.is_some() {
        return given.clone();
    }
    let (cacert, cert, key) = (path("AUTHORITIES"), path("CERTIFICATE"), path("KEY"));
    ClusterAccess { cacert, cert, key, ..given.clone() }
}

fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    Some(value.trim().to_owned()).filter(|value| !value.is_empty())
}
