//! A member's data folder: creation, upgrade from earlier versions, and opening. See
//! `docs/disk_format.md`.

use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;

use quorate_mvcc::Store;
use quorate_storage::files::{
    create_folder, lock_file, read_file, remove_folder, replace_file, sync_ancestors, sync_folder,
};
use quorate_storage::raft_engine_log::{LogOwner, RaftEngineLog, RaftEngineLogOptions};
use quorate_storage::space::{Disk, LEFT_FOR_LOG, is_full, log_size};
use quorate_storage::{Reserve, StorageError};
use quorate_types::{ByteSize, DataId};

use crate::config::Config;
use crate::config::engine::Engine;
use crate::config::identity::Identity;
use crate::config::seal::{Seal, check_seal, check_seal_for_repair};
use crate::data::identity_file::IdentityFile;
use crate::data::lost_state::is_alone;
use crate::data::ownership::{FolderOwner, OwnerGuard};
use crate::data::peers_file::PeersFile;
use crate::data::{HeldData, OpenData};
use crate::error::OpenError;
use crate::ids::draw_data_id;

/// Opens the data of a member in the folder `path`, or creates them there.
pub(crate) fn open(config: &Config, path: &Path) -> Result<OpenData, OpenError> {
    let (path, folder) = hold(path, None)?;
    check_seal(read_seal(&path)?, &path)?;
    let disk = Reserve::in_folder(&path, RESERVE_SIZE).into_disk()?;
    let identified = || -> Result<_, OpenError> {
        let found = (IdentityFile::correct(&path)?, identify(config, &folder)?);
        IdentityFile::copy(&path)?;
        Ok(found)
    };
    let (corrected, (identity, owner)) = with_loans(&*disk, identified)?;
    let mut data = open_stores(config, folder, identity, owner, disk)?;
    corrected.into_iter().for_each(|repair| data.note(repair));
    Ok(data)
}

/// Runs a step of an opening with as much of the reserve as it needs.
fn with_loans<T, E: Into<OpenError>>(
    disk: &dyn Disk,
    mut step: impl FnMut() -> Result<T, E>,
) -> Result<T, OpenError> {
    if disk.free() < LEFT_FOR_LOG {
        disk.lend();
    }
    let result = loop {
        match step().map_err(Into::into) {
            Err(OpenError::Storage(error)) if is_full(&error) && disk.lend() => {}
            result => break result,
        }
    };
    disk.take_back();
    result
}

/// Moves a damaged state aside, unless the member is alone. It is kept until a good one has
/// replaced it. Returns the configuration that creates a new state with the same engine.
pub(super) fn set_aside(config: &Config, path: &Path) -> Result<Option<Config>, OpenError> {
    let (path, _held) = hold(path, None)?;
    if is_alone(config) {
        return Ok(None);
    }
    let state = path.join("state");
    let engine = config.engine.or(Engine::of(&state)?);
    remove_damaged_state(&path)?;
    std::fs::rename(&state, path.join(DAMAGED_STATE))
        .map_err(|error| StorageError::io("rename", &state, error))?;
    sync_folder(&path)?;
    Ok(Some(Config { engine, ..config.clone() }))
}

/// Removes the state that [`set_aside`] has moved, if there is one.
pub(super) fn remove_damaged_state(path: &Path) -> Result<(), StorageError> {
    let damaged = path.join(DAMAGED_STATE);
    if damaged.exists() { remove_folder(&damaged) } else { Ok(()) }
}

/// Opens the data in the folder `path` for repair, whatever member they belong to. Creates nothing.
pub(crate) fn open_for_repair(config: &Config, path: &Path) -> Result<OpenData, OpenError> {
    if IdentityFile::load(path)?.is_none() {
        return Err(OpenError::NoData { path: path.to_owned() });
    }
    let (path, folder) = hold_for_owner(path)?;
    check_seal_for_repair(read_seal(&path)?, &path)?;
    let found = IdentityFile::load(&path)?;
    let found = found.ok_or_else(|| OpenError::NoData { path: path.clone() })?;
    // Data that were created before folders had ids get one, as they do when a member opens them.
    let config = &Config { name: found.identity.name, cluster: None, ..config.clone() };
    let reserve = Reserve::in_folder(&path, RESERVE_SIZE);
    // A repair of a full disk gets the whole reserve.
    reserve.take()?;
    let disk = reserve.into_disk()?;
    let (identity, owner) = identify(config, &folder)?;
    open_stores(config, folder, identity, owner, disk)
}

/// Returns the member to which the folder belongs, and the reason why no member may open it.
pub(crate) fn owner(path: &Path) -> Result<(Identity, Option<Seal>), OpenError> {
    let found = IdentityFile::load(path)?;
    let found = found.ok_or_else(|| OpenError::NoData { path: path.to_owned() })?;
    Ok((found.identity, read_seal(path)?))
}

/// Creates the data of a member in the folder `path`, which must be empty except for an interrupted
/// attempt.
pub(crate) fn begin_restore(
    config: &Config,
    path: &Path,
    identity: Identity,
) -> Result<OpenData, OpenError> {
    let (path, folder) = hold_for_owner(path)?;
    if read_seal(&path)? == Some(Seal::Restore) {
        remove_data(&path)?;
    }
    if DATA.iter().any(|name| path.join(name).exists()) {
        return Err(OpenError::DataExists { path });
    }
    sync_ancestors(&path)?;
    folder.seal(Some(Seal::Restore))?;
    let owner = LogOwner { data_id: draw_data_id(), watermark: path.join("WATERMARK") };
    owner.found()?;
    folder.give_to(identity.clone(), owner.data_id)?;
    let disk = Reserve::in_folder(&path, RESERVE_SIZE).into_disk()?;
    open_stores(config, folder, identity, owner, disk)
}

/// Opens the data of an interrupted restore in the folder `path`; `None` if it has no data.
pub(crate) fn resume_restore(config: &Config, path: &Path) -> Result<Option<OpenData>, OpenError> {
    if IdentityFile::load(path)?.is_none() {
        return Ok(None);
    }
    let (path, folder) = hold_for_owner(path)?;
    if read_seal(&path)? != Some(Seal::Restore) {
        return Err(OpenError::DataExists { path });
    }
    let Some(IdentityFile { identity, data_id: Some(data_id) }) = IdentityFile::load(&path)? else {
        return Ok(None);
    };
    // The state is opened before the log, so without a log the state is still empty.
    if !path.join("log").exists() {
        return Ok(None);
    }
    let owner = LogOwner { data_id, watermark: path.join("WATERMARK") };
    let disk = Reserve::in_folder(&path, RESERVE_SIZE).into_disk()?;
    open_stores(config, folder, identity, owner, disk).map(Some)
}

/// Locks the data folder of a stopped member, to convert its state. Returns its path, its id and
/// why no member may open it.
pub(crate) fn hold_for_conversion(
    path: &Path,
) -> Result<(PathBuf, DataId, Option<Seal>, HeldData), OpenError> {
    let no_data = || OpenError::NoData { path: path.to_owned() };
    if IdentityFile::load(path)?.is_none() {
        return Err(no_data());
    }
    let (path, folder) = hold_for_owner(path)?;
    let seal = read_seal(&path)?;
    check_seal(seal.filter(|seal| *seal != Seal::Conversion), &path)?;
    let found = IdentityFile::load(&path)?.ok_or_else(no_data)?;
    // Folders without an id are of the first version; opening the member gives them one.
    let data_id = found.data_id.ok_or_else(no_data)?;
    Ok((path, data_id, seal, folder))
}

/// Locks a folder for a tool. If root runs it, new files are given to the owner of the data.
fn hold_for_owner(path: &Path) -> Result<(PathBuf, HeldData), OpenError> {
    hold(path, FolderOwner::of(path))
}

/// Locks a folder, which is created if it does not exist. Returns its absolute path, which stays
/// valid when the process changes its working directory.
fn hold(path: &Path, owner: Option<FolderOwner>) -> Result<(PathBuf, HeldData), OpenError> {
    let path = absolute(path).map_err(|error| StorageError::io("find", path, error))?;
    create_folder(&path)?;
    let lock = lock_file(&path.join("LOCK"))?;
    let handover = owner.map(|owner| OwnerGuard::begin(&path, owner));
    Ok((path.clone(), HeldData::Folder { path, _handover: handover, _lock: lock }))
}

fn open_stores(
    config: &Config,
    folder: HeldData,
    identity: Identity,
    owner: LogOwner,
    disk: Arc<dyn Disk>,
) -> Result<OpenData, OpenError> {
    let path = folder.path();
    let data_id = owner.data_id;
    let state = path.join("state");
    let kind = Engine::choose(config, &state, PeersFile::load(&path).map(|file| file.engine))?;
    let engine = with_loans(&*disk, || kind.open(config, &state, data_id, Some(disk.clone())))?;
    let size = log_size(disk.capacity());
    let options = RaftEngineLogOptions {
        target_file_size: ByteSize::new(size / 8),
        purge_threshold: ByteSize::new(size),
        owner: Some(owner),
    };
    // A state that cannot be read covers no entry.
    let applied = || Store::open(engine.clone()).map(|store| store.applied()).unwrap_or_default();
    let (log, repairs) = with_loans(&*disk, || match config.is_shadow {
        // An inspection reports the damage.
        true => RaftEngineLog::open(path.join("log"), options.clone()).map(|log| (log, Vec::new())),
        false => RaftEngineLog::open_repairing(&path.join("log"), &options, &applied),
    })?;
    repairs.iter().for_each(crate::data::repairs::log);
    let log = Box::new(log.on_disk(disk.clone()));
    let quota_default = kind.default_quota();
    Ok(OpenData {
        identity,
        data_id,
        engine,
        engine_kind: Some(kind),
        log,
        folder,
        disk: Some(disk),
        quota_default,
        repairs,
    })
}

/// Durably records the reason why no member may open the folder, or removes it.
pub(crate) fn write_seal(path: &Path, seal: Option<Seal>) -> Result<(), StorageError> {
    match seal {
        Some(seal) => replace_file(path, UNFINISHED, format!("{}\n", seal.name()).as_bytes()),
        None => remove(path, UNFINISHED),
    }
}

/// Durably removes a file, if it exists.
pub(crate) fn remove(folder: &Path, name: &str) -> Result<(), StorageError> {
    remove_file(&folder.join(name))?;
    sync_folder(folder)
}

/// Returns the reason why no member may open the folder.
fn read_seal(path: &Path) -> Result<Option<Seal>, OpenError> {
    let Some(content) = read_file(&path.join(UNFINISHED))? else { return Ok(None) };
    let name = String::from_utf8_lossy(&content).trim_end().to_owned();
    let mut all = [Seal::Restore, Seal::NewCluster, Seal::Refused, Seal::Conversion].into_iter();
    let known = all.find(|seal| seal.name() == name);
    known.map(Some).ok_or(OpenError::Unfinished { path: path.to_owned(), work: name })
}

/// Removes what an interrupted restore has left.
fn remove_data(path: &Path) -> Result<(), StorageError> {
    for name in DATA.into_iter().chain(["IDENTITY-COPY"]) {
        let path = path.join(name);
        if path.is_dir() { remove_folder(&path) } else { remove_file(&path) }?;
    }
    Ok(())
}

fn remove_file(path: &Path) -> Result<(), StorageError> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(StorageError::io("remove", path, error))
        }
        _ => Ok(()),
    }
}

/// Returns the member to which the folder belongs: as recorded, or as configured if the folder is
/// new.
fn identify(config: &Config, held: &HeldData) -> Result<(Identity, LogOwner), OpenError> {
    let folder = &held.path();
    let found = IdentityFile::load(folder)?;
    let identity = match &found {
        Some(file) => file.identity.clone(),
        None => {
            refuse_orphans(folder)?;
            sync_ancestors(folder)?;
            config.new_identity(held)?
        }
    };
    config.check_identity(&identity, folder)?;
    let owner = |data_id| LogOwner { data_id, watermark: folder.join("WATERMARK") };
    if let Some(data_id) = found.as_ref().and_then(|file| file.data_id) {
        return Ok((identity, owner(data_id)));
    }
    // The watermark is written first: a folder with an id, but neither it nor a log, has lost data.
    let owner = owner(draw_data_id());
    owner.found()?;
    let file = IdentityFile { identity, data_id: Some(owner.data_id) };
    file.store(folder)?;
    #[cfg(feature = "discovery-no-provider")]
    crate::data::discover::file::note(folder, None)?;
    Ok((file.identity, owner))
}

/// Rejects stores without an identity. They belong to an unknown member, and a new member must not
/// inherit their content.
fn refuse_orphans(folder: &Path) -> Result<(), OpenError> {
    for store in ["log", "state"] {
        if folder.join(store).exists() {
            let detail = format!("IDENTITY is missing, but {store} exists");
            let path = folder.join("IDENTITY");
            return Err(StorageError::Corrupt { path, offset: 0, detail }.into());
        }
    }
    Ok(())
}

/// Returns whether an entry of a data folder is the member's: a store, or a file with a name in
/// capitals or its draft. Others are those of the operator or the file system.
pub(crate) fn is_of_member(name: &str) -> bool {
    let stem = name.strip_suffix(".new").unwrap_or(name);
    ["log", "state", "state-new", "state-old"].contains(&name)
        || stem.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'-')
}

/// The entries that make a folder the data of a member.
const DATA: [&str; 4] = ["IDENTITY", "WATERMARK", "log", "state"];

/// The folder of a state that could not be opened.
const DAMAGED_STATE: &str = "state-damaged";

/// The file that names an unfinished operation.
pub(crate) const UNFINISHED: &str = "UNFINISHED";

/// Space that is reserved for a full disk: for the entries in flight, deletions and openings.
const RESERVE_SIZE: ByteSize = ByteSize::mib(16);
