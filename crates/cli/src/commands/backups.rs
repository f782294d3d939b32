//! The commands `backup`, `verify`, `restore` and `export`.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::time::{Duration, SystemTime};

use jiff::civil::date;
use quorate::backup::{self, BackupInfo, Format, RestoreOptions};
use quorate::migration;

use crate::arguments::{ClusterAccess, NewMember};
use crate::failure::Failure;
use crate::progress::{self, ShownFile};
use crate::remote::Remote;
use crate::report::{Field, Output, Record};
use crate::source::{Kind, OpenSource, Scratch, as_url, open_etcd, read_etcd};

pub(super) fn backup(data: &Path, file: &Path, out: &mut Output) -> Result<(), Failure> {
    let save = |file: &File| Ok(backup::save(data, file, progress::writing(Format::Quorate))?);
    let info = write_new(file, save)?;
    out.say(&format!("{} contains {}", file.display(), describe(&info)), &record(&info))
}

pub(super) fn verify(file: &Path, out: &mut Output) -> Result<(), Failure> {
    let (info, has_checksum) = if is_etcd_file(file)? {
        let mut file = open_etcd(file, None)?.0;
        (migration::verify(&mut file)?, file.has_checksum())
    } else {
        (backup::verify(stream(file)?)?, true)
    };
    let verdict =
        if has_checksum { "is valid and" } else { "has no checksum, but can be read. It" };
    let text = format!("{} {verdict} contains {}", file.display(), describe(&info));
    out.say(&text, &record(&info).with("has_checksum", has_checksum))
}

pub(super) fn restore(
    file: &Path,
    data: &Path,
    member: &NewMember,
    options: RestoreOptions,
    out: &mut Output,
) -> Result<(), Failure> {
    let config = member.config(data);
    let info = match is_etcd_file(file)? {
        true => migration::import(&mut open_etcd(file, None)?.0, &config, &options.into())?,
        false => backup::restore(stream(file)?, &config, &options)?,
    };
    out.say(
        &format!("{} has been created from {}", data.display(), describe(&info)),
        &record(&info),
    )
}

pub(super) fn export(
    source: &Path,
    file: &Path,
    access: &ClusterAccess,
    scratch: &Scratch,
    out: &mut Output,
) -> Result<(), Failure> {
    let info = write_new(file, |draft| {
        if let Some(url) = as_url(source) {
            let remote = Remote::connect(url, access)?;
            remote.download(draft).map_err(|stop| remote.failure(stop))?;
            let copy = draft.try_clone().map_err(|error| Failure::io("read", file, &error))?;
            return Ok(migration::verify(&mut read_etcd(copy)?.0)?);
        }
        let opened = OpenSource::new(source, Kind::of(source)?, scratch)?;
        Ok(opened.content.save(draft, progress::writing(Format::Etcd))?)
    })?;
    out.say(&format!("{} contains {}", file.display(), describe(&info)), &record(&info))
}

pub(super) fn record(info: &BackupInfo) -> Record {
    let cluster =
        if info.cluster_id == BackupInfo::UNKNOWN_CLUSTER { 0 } else { info.cluster_id.get() };
    Record::default()
        .with_id("cluster", cluster)
        .with("revision", info.revision)
        .with_field("size", Field::Size(info.size))
        .with("made_at", made_at(info))
}

pub(super) fn describe(info: &BackupInfo) -> String {
    let mut text = format!("revision {}", info.revision);
    if info.cluster_id != BackupInfo::UNKNOWN_CLUSTER {
        text += &format!(" of cluster {}", info.cluster_id);
    }
    text + &made_at(info).map(|time| format!(", made at {time}")).unwrap_or_default()
}

pub(super) fn made_at(info: &BackupInfo) -> Option<String> {
    time_text(info.made_at.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs())
}

pub(super) fn time_text(seconds: u64) -> Option<String> {
    if seconds == 0 {
        return None;
    }
    let time = date(1970, 1, 1).at(0, 0, 0, 0).checked_add(Duration::from_secs(seconds)).ok()?;
    Some(format!("{time}Z"))
}

/// Returns whether a path is a regular file in etcd's format, which can be read in place.
fn is_etcd_file(path: &Path) -> Result<bool, Failure> {
    if path.is_dir() {
        let failure = Failure::usage(format!("{} is a folder, not a backup", path.display()));
        return Err(failure.advice("`quorate inspect` and `quorate import` read folders."));
    }
    Ok(path.is_file() && Kind::of(path)? == Kind::EtcdFile)
}

fn stream(path: &Path) -> Result<Box<dyn Read>, Failure> {
    if path == Path::new("-") {
        return Ok(Box::new(io::stdin().lock()));
    }
    Ok(Box::new(ShownFile::new(progress::open(path)?, 1)))
}

/// Creates a file that exists completely and durably, or not at all. An existing file is never
/// replaced, because it may be the last good backup.
fn write_new<T>(
    path: &Path,
    write: impl FnOnce(&File) -> Result<T, Failure>,
) -> Result<T, Failure> {
    if path.symlink_metadata().is_ok() {
        let failure = Failure::new(format!("{} already exists", path.display()));
        return Err(failure.advice("Choose another name. Files are never replaced."));
    }
    let failed = |error| Failure::io("create", path, &error);
    let folder = path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let draft = tempfile::Builder::new().prefix("quorate-").suffix(".part").tempfile_in(folder);
    let draft = draft.map_err(failed)?;
    let written = write(draft.as_file())?;
    draft.as_file().sync_all().map_err(failed)?;
    draft.persist_noclobber(path).map_err(|refused| failed(refused.error))?;
    File::open(folder).and_then(|folder| folder.sync_all()).map_err(failed)?;
    Ok(written)
}
