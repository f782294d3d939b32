//! The commands `compare`, `force-new-cluster`, `detach-copy` and `convert-engine`.

use std::path::{Path, PathBuf};

use quorate::repair::{self, ForcedCluster, Found, RepairError};
use quorate::settings::Engine;
use quorate::{Config, Security};

use crate::failure::Failure;
use crate::progress;
use crate::report::{Field, Output, Record};

/// What the operator has allowed.
pub(super) struct Consent {
    pub(super) is_given: bool,
    /// Whether to check that no other member runs.
    pub(super) asks_others: bool,
}

pub(super) fn compare(folders: Vec<PathBuf>, out: &mut Output) -> Result<(), Failure> {
    let comparison = repair::compare(folders);
    let newest = comparison.newest().map(|index| &comparison.found[index]);
    let best = newest.and_then(|found| found.holding.as_ref().ok());
    let folder = |found: &Found| {
        let record = Record::default().with("folder", found.folder.to_string_lossy());
        match &found.holding {
            Err(error) => record.with("error", Failure::of(error).message()),
            Ok(holding) => record
                .with("name", &*holding.name)
                .with_id("member", holding.member_id.get())
                .with_id("cluster", holding.cluster_id.get())
                .with("last_term", holding.last.term.get())
                .with("last_index", holding.last.index.get())
                .with("entries_behind", best.map(|best| best.entries_missing_in(holding))),
        }
    };
    let record = Record::default()
        .with("newest", newest.map(|found| found.folder.to_string_lossy()))
        .with_field("folders", Field::Table(comparison.found.iter().map(folder).collect()));
    out.say(&comparison.to_string(), &record)?;
    let advice = "Stop the members, and give only folders of one cluster.";
    newest.map(drop).ok_or_else(|| Failure::new("no folder is the newest").advice(advice))
}

pub(super) fn force_new_cluster(
    data: &Path,
    consent: &Consent,
    out: &mut Output,
) -> Result<(), Failure> {
    let plan = match consent.is_given {
        true => repair::force_new_cluster_here(data)?,
        false => repair::force_new_cluster(data)?,
    };
    if consent.asks_others {
        // A member with TLS does not identify its cluster to this program, but shows that it runs.
        let running = plan.running_members(&Config::new(data).over_tcp(Security::Insecure))?;
        if !running.is_empty() {
            return Err(RepairError::OthersRun { running }.into());
        }
    }
    carry_out(plan, consent.is_given, out)
}

pub(super) fn detach_copy(data: &Path, is_wanted: bool, out: &mut Output) -> Result<(), Failure> {
    carry_out(repair::detach_copy(data)?, is_wanted, out)
}

/// Prints a plan, and carries it out if that is wanted.
fn carry_out(plan: ForcedCluster, is_wanted: bool, out: &mut Output) -> Result<(), Failure> {
    let text = plan.to_string();
    let record = Record::default()
        .with_id("old_cluster", plan.cluster_id().get())
        .with("unconfirmed_entries", plan.unconfirmed())
        .with("removed_members", plan.others().map(|id| id.to_string()).collect::<Vec<_>>());
    if !is_wanted {
        let text = format!("{text}Nothing was changed. Use --yes to do it.");
        return out.say(&text, &record.with_id("new_cluster", 0));
    }
    let cluster = plan.carry_out()?;
    let text = format!("{text}Done: the new cluster is {cluster}.");
    out.say(&text, &record.with_id("new_cluster", cluster.get()))
}

pub(super) fn convert_engine(data: &Path, engine: Engine, out: &mut Output) -> Result<(), Failure> {
    let spinner = progress::spinner("converting");
    repair::convert_engine(data, engine)?;
    drop(spinner);
    let record = Record::default().with("engine", engine.to_string());
    out.say(&format!("{} has the engine {engine}", data.display()), &record)
}
