//! The command `import`.

mod following;
mod left_behind;
mod merging;
mod replica;

use std::path::Path;

use indicatif::ProgressBar;
use quorate::migration::{self, EtcdFile, ImportOptions};

use super::backups;
use crate::arguments::Import;
use crate::failure::Failure;
use crate::progress::ShownFile;
use crate::remote::{Remote, StopReason};
use crate::report::Output;
use crate::source::{Kind, OpenSource, Scratch, as_url, open_etcd, read_etcd};

pub(super) fn run(arguments: &Import, scratch: &Scratch, out: &mut Output) -> Result<(), Failure> {
    let prefix = arguments.prefix.clone().unwrap_or_default().into_encoded_bytes();
    let mut options = ImportOptions::new().prefix(prefix);
    if arguments.latest {
        options = options.latest_only();
    }
    let Some(data) = &arguments.data else {
        let target = merging::MergeTarget::connect(arguments)?;
        let (mut file, _bar) = open(arguments, scratch)?;
        left_behind::check_merge(arguments, &file)?;
        let opened = OpenSource::of_etcd(&mut file, &options, scratch)?;
        return target.merge(&opened.content.reader(), out);
    };
    if arguments.follow {
        return following::run(arguments, data, scratch, out);
    }
    let (mut file, bar) = open(arguments, scratch)?;
    let info = migration::import(&mut file, &arguments.member.config(data), &options)?;
    bar.finish_and_clear();
    let mut text = format!("{} has been created from {}", data.display(), backups::describe(&info));
    let mut record = backups::record(&info);
    if let Some(tail) = file.log_tail() {
        let logged = tail.requests.len();
        let unconfirmed = tail.requests.iter().filter(|it| it.index > tail.commit).count();
        text += &format!("\n{logged} requests were only in etcd's log.");
        if unconfirmed > 0 {
            text += &format!(" That member did not know if {unconfirmed} of them are committed.");
        }
        record = record.with("logged_requests", logged).with("unconfirmed_requests", unconfirmed);
    }
    let alarms = file.summary().alarms.len();
    if alarms > 0 {
        text += "\nThe source has an alarm, which blocks writes until `etcdctl alarm disarm`.";
    }
    out.say(&text, &record.with("alarms", alarms))
}

fn open(
    arguments: &Import,
    scratch: &Scratch,
) -> Result<(EtcdFile<ShownFile>, ProgressBar), Failure> {
    let source: &Path = &arguments.source;
    if let Some(url) = as_url(source) {
        let remote = Remote::connect(url, &arguments.access)?;
        let (file, bar) = download(&remote, scratch).map_err(|stop| remote.failure(stop))?;
        if !file.members().is_empty() || arguments.into.is_some() {
            left_behind::check_cluster(arguments, &remote)?;
        }
        return Ok((file, bar));
    }
    if source.is_dir() && Kind::of(source)? == Kind::MemberFolder {
        let failure = Failure::usage(format!("{} belongs to Quorate already", source.display()));
        return Err(failure.advice("Use `quorate backup` and `quorate restore` to copy it."));
    }
    let opened = open_etcd(source, arguments.wal_dir.as_deref())?;
    left_behind::check_files(arguments, source)?;
    Ok(opened)
}

/// Fetches a snapshot of a running cluster.
fn download(
    remote: &Remote,
    scratch: &Scratch,
) -> Result<(EtcdFile<ShownFile>, ProgressBar), StopReason> {
    let file = scratch.file()?;
    remote.download(&file)?;
    Ok(read_etcd(file)?)
}
