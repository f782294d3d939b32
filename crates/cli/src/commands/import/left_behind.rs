//! Refuses an import that would lack a part of its source, unless a flag accepts that.

use std::path::Path;

use quorate::migration::EtcdFile;
use quorate_etcd_files::v2_content;

use crate::arguments::Import;
use crate::failure::Failure;
use crate::progress::ShownFile;
use crate::remote::Remote;
use crate::source::member_folder;

/// Checks the data folder of a stopped etcd, or the one around its database.
pub(super) fn check_files(arguments: &Import, source: &Path) -> Result<(), Failure> {
    let around = source.ancestors().nth(2).filter(|_| source.ends_with("snap/db"));
    let member = around.map_or_else(|| member_folder(source), Path::to_owned);
    let log = arguments.wal_dir.clone().unwrap_or_else(|| member.join("wal"));
    if arguments.leave_behind || !member.join("snap").is_dir() || !log.is_dir() {
        return Ok(());
    }
    match v2_content(&member.join("snap"), &log)? {
        Some(path) => Err(refusal(&format!("data of the v2 API, such as {path:?}"))),
        None => Ok(()),
    }
}

/// Checks a running etcd. The snapshots of Quorate have its v2 store.
pub(super) fn check_cluster(arguments: &Import, remote: &Remote) -> Result<(), Failure> {
    if !arguments.leave_behind && remote.may_have_v2_keys()? {
        return Err(refusal("keys or users of the v2 API"));
    }
    Ok(())
}

/// Checks a source whose values go into a running cluster.
pub(super) fn check_merge(arguments: &Import, file: &EtcdFile<ShownFile>) -> Result<(), Failure> {
    if !arguments.leave_behind && !file.summary().auth.users.is_empty() {
        return Err(refusal("users and their permissions"));
    }
    Ok(())
}

fn refusal(what: &str) -> Failure {
    Failure::new(format!("the source has {what}, which this import would leave behind"))
        .advice("Move those by hand or do without them, and add --leave-behind.")
}
