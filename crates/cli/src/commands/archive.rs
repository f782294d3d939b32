//! The command `archive`.

mod continuing;
mod unreached;

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate::Config;
use quorate::archive::{PlanReader, ReplayEnd, RestoreError};
use quorate::backup::{self, BackupInfo, RestoreOptions};
use quorate::history::At;
use quorate_archive::{
    Archive, ArchiveError, BackupName, Catalog, OpenArchive, RestorePlan, SegmentKind,
};

use self::unreached::{explain, too_early};
use super::backups::{describe, record, time_text};
use crate::arguments::archive::{ArchiveAction, ArchiveArguments};
use crate::failure::Failure;
use crate::progress;
use crate::report::{Output, Record};

/// What a restore has reached.
pub(super) struct RestoredArchive {
    /// The backup that it has begun with.
    name: BackupName,
    pub(super) info: BackupInfo,
    /// The damage at which it has ended.
    obstacle: Option<String>,
    /// Sentences about what it lacks.
    pub(super) warnings: Vec<String>,
}

pub(super) fn run(arguments: &ArchiveArguments, out: &mut Output) -> Result<(), Failure> {
    let key_file = arguments.key_file.as_deref();
    match &arguments.action {
        ArchiveAction::List { archive } => list(&open(archive, key_file)?, out),
        ArchiveAction::Verify { archive, backup } => {
            verify(&open(archive, key_file)?, backup.as_deref(), out)
        }
        ArchiveAction::Restore { archive, data, backup, until, member, options } => {
            let archive = open(archive, key_file)?;
            let config = member.config(data);
            let options = options.options();
            let restored = match backup {
                Some(name) => restore_backup(&archive, name, &config, options)?,
                None => restore(&archive, *until, &config, options)?,
            };
            let RestoredArchive { name, info, obstacle, warnings } = restored;
            let created = format!("{} has been created from {}", data.display(), describe(&info));
            let text = [vec![created], warnings].concat().join("\n");
            out.say(&text, &record(&info).with("name", name.to_string()).with("damage", obstacle))
        }
        ArchiveAction::Continue { archive, yes } => {
            continuing::run(&open(archive, key_file)?, *yes, out)
        }
    }
}

/// Creates a data folder from the newest data that are not after `until`.
pub(super) fn restore(
    archive: &OpenArchive,
    until: Option<At>,
    config: &Config,
    options: RestoreOptions,
) -> Result<RestoredArchive, Failure> {
    let _spinner = progress::spinner("restoring");
    let end = match until {
        Some(At::Revision(revision)) => ReplayEnd::Revision(revision),
        Some(At::Time(time)) => end_at(archive, time)?,
        _ => ReplayEnd::Never,
    };
    let plan = plan_until(archive, end)?;
    let restored = PlanReader { archive, plan, end, go_on: &|| Ok(()) }.restore(config, options);
    let restored = restored.map_err(|error| explain(archive, error))?;
    let obstacle = restored.obstacle;
    let warning = obstacle.iter().map(|it| format!("WARNING: the log leads no further: {it}."));
    let warnings = warning.collect();
    Ok(RestoredArchive { name: plan.backup, info: restored.info, obstacle, warnings })
}

/// Looks for a time in the log after a backup that has no later write.
fn end_at(archive: &OpenArchive, time: SystemTime) -> Result<ReplayEnd, Failure> {
    let seconds = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let backups = select(archive, None)?;
    let newest_before = |end: u64| backups.iter().rfind(|backup| backup.time < end).copied();
    let search = |backup: BackupName| {
        let plan = archive.plan_from(backup)?;
        PlanReader { archive, plan, end: ReplayEnd::Never, go_on: &|| Ok(()) }.end_at(time)
    };
    let newest = newest_before(seconds).ok_or_else(|| too_early(archive))?;
    // The last writes of a backup get their time mark only after it.
    if let Some(marked) = newest_before(seconds.saturating_sub(MARKED_WITHIN_SECONDS))
        && marked != newest
        && let Ok(end) = search(marked)
    {
        return Ok(end);
    }
    search(newest).map_err(|error| explain(archive, error))
}

/// Creates a data folder from one backup, without the log after it.
fn restore_backup(
    archive: &OpenArchive,
    name: &str,
    config: &Config,
    options: RestoreOptions,
) -> Result<RestoredArchive, Failure> {
    let _spinner = progress::spinner("restoring");
    let name = select(archive, Some(name))?.pop().expect("one is selected");
    let info = backup::restore(archive.read(&name)?, config, &options)?;
    Ok(RestoredArchive { name, info, obstacle: None, warnings: Vec::new() })
}

/// Returns the way to the newest data that are not after `end`.
fn plan_until(archive: &OpenArchive, end: ReplayEnd) -> Result<RestorePlan, Failure> {
    select(archive, None)?;
    let is_before = |backup: &BackupName| match end {
        ReplayEnd::Never => true,
        ReplayEnd::Revision(revision) => backup.revision <= revision,
    };
    let catalog = archive.catalog()?;
    let plan = catalog.plan(is_before).ok_or_else(|| too_early(archive))?;
    let lacks_saved = catalog.heads.values().any(|head| head.saved_revision > plan.revision);
    match (end, catalog.damage) {
        (ReplayEnd::Never, Some(damage)) if lacks_saved => {
            Err(Failure::new(damage).advice(TAKE_INTACT))
        }
        (ReplayEnd::Never, _) => Ok(plan),
        // The log after an older backup may have been deleted. The error says how far it leads.
        _ => Ok(archive.plan_from(plan.backup)?),
    }
}

/// Returns whether the archive has all writes of its last generation.
fn is_complete(catalog: &Catalog) -> bool {
    catalog.backups.last().is_some_and(|last| catalog.ends_with(last))
        || catalog.last_head().is_some_and(|head| head.kind() == SegmentKind::Final)
}

fn is_sealed(catalog: &Catalog) -> bool {
    catalog.last_head().is_some_and(|head| head.kind() == SegmentKind::Seal)
}

pub(super) fn open(location: &str, key_file: Option<&Path>) -> Result<OpenArchive, Failure> {
    let archive =
        if location.contains("://") { Archive::url(location)? } else { Archive::folder(location) };
    let key = match key_file {
        // The argument may be the key itself, so the message does not show it.
        Some(file) => Some(
            std::fs::read_to_string(file)
                .map_err(|it| Failure::io("read", "--key-file".as_ref(), &it))?,
        ),
        None => std::env::var("QUORATE_ARCHIVE_KEY").ok(),
    };
    Ok(key.into_iter().fold(archive, Archive::key).open()?)
}

fn list(archive: &OpenArchive, out: &mut Output) -> Result<(), Failure> {
    let catalog = archive.catalog()?;
    for backup in &catalog.backups {
        let row = Record::default()
            .with("generation", backup.generation)
            .with("revision", backup.revision);
        let row = row.with("made_at", time_text(backup.time)).with("is_final", backup.is_final);
        out.row(&row.with("name", backup.to_string()))?;
    }
    let generation = catalog.generation();
    let has_final = is_complete(&catalog);
    let mut text = if catalog.is_blank() {
        "The archive is empty.".to_owned()
    } else if has_final {
        format!("Generation {generation} has a final backup or segment, from which replicas start.")
    } else if is_sealed(&catalog) {
        format!("Generation {generation} is given up, and replicas start with what was saved.")
    } else {
        format!("Generation {generation} has not ended: it runs, or has crashed.")
    };
    let plan = catalog.plan(|_| true);
    let saved_at = plan.and_then(|plan| time_text(plan.time));
    if let Some(damage) = &catalog.damage {
        text += &format!("\nWARNING: {damage}, so a restore does not reach all writes.");
    } else if let Some((plan, time)) = plan.zip(saved_at.as_ref()) {
        text += &format!("\nA restore reaches revision {}, as of {time}", plan.revision);
        text += ", unless `quorate archive verify` finds damage.";
    }
    let summary = Record::default()
        .with("last_generation", generation)
        .with("has_final", has_final)
        .with("is_sealed", is_sealed(&catalog))
        .with("revision", plan.map(|plan| plan.revision))
        .with("saved_at", saved_at);
    out.say(&text, &summary.with("service", catalog.claim.map(|claim| claim.service)))
}

fn verify(archive: &OpenArchive, only: Option<&str>, out: &mut Output) -> Result<(), Failure> {
    let catalog = archive.catalog()?;
    let newest = catalog.plan(|_| true);
    let check = |name: &BackupName| -> Result<_, Failure> {
        let _spinner = progress::spinner("verifying");
        if let Some(plan) = newest.filter(|plan| plan.backup == *name) {
            let end = ReplayEnd::Never;
            return Ok(PlanReader { archive, plan, end, go_on: &|| Ok(()) }.verify()?);
        }
        let info = backup::verify(archive.read(name)?)?;
        let is_named = name.describes(info.cluster_id.get(), info.revision);
        is_named.then_some(info).ok_or_else(|| Failure::new("it has the content of another backup"))
    };
    let mut result = catalog.damage.as_ref().map_or(Ok(()), |damage| Err(Failure::new(damage)));
    for name in select(archive, only)? {
        let row = Record::default().with("name", name.to_string());
        match check(&name) {
            Ok(info) => {
                let has_log = newest.is_some_and(|plan| plan.backup == name && plan.index > 0);
                let log = if has_log { ", and so is the log after it" } else { "" };
                out.say(&format!("{name} is valid{log}"), &row.with_all(record(&info)))?
            }
            Err(failure) => {
                out.say(
                    &format!("{name}: {}", failure.message().replace(&name.to_string(), "it")),
                    &row.with("error", failure.message()),
                )?;
                result = Err(failure);
            }
        }
        out.flush()?;
    }
    result
}

/// Returns the backup with a name, or else all from the oldest; at least one.
fn select(archive: &OpenArchive, only: Option<&str>) -> Result<Vec<BackupName>, Failure> {
    let mut backups = archive.backups()?;
    backups.retain(|backup| only.is_none_or(|name| backup.to_string() == name));
    if backups.is_empty() {
        let failure =
            Failure::new(format!("the archive has no backup {}", only.unwrap_or("at all")));
        return Err(failure.advice("`quorate archive list` shows its backups."));
    }
    Ok(backups)
}

impl From<RestoreError> for Failure {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Archive(error) => error.into(),
            RestoreError::Backup(error) => error.into(),
            broken @ RestoreError::BrokenLog { .. } => Self::new(broken).advice(TAKE_INTACT),
            not_reached @ RestoreError::NotReached { .. } => Self::new(not_reached),
        }
    }
}

impl From<ArchiveError> for Failure {
    fn from(error: ArchiveError) -> Self {
        match error {
            ArchiveError::InvalidSetting { .. } => Self::usage(error),
            ArchiveError::WrongKey { .. } => Self::new(error)
                .advice("Give that key in the file of --key-file, or in $QUORATE_ARCHIVE_KEY."),
            other => Self::new(other),
        }
    }
}

const TAKE_INTACT: &str =
    "`restore --until 0s` names the newest revision that is intact, and `--until` takes that one.";

/// A leader marks the time of a write within so long.
const MARKED_WITHIN_SECONDS: u64 = 2;
