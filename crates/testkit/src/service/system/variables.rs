//! The variables of the environment. Those of a process hide those of the test.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{CStr, CString, OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;

use super::calls::{CallResult, Errno, until_zero};
use crate::service::executor::{ProcessId, current};
use crate::service::local::run_local;

#[derive(Default)]
struct Variables {
    /// Callers of `getenv` keep pointers, so a value stays until the end of the run.
    values: BTreeSet<CString>,
    /// Zero stands for a variable that is removed.
    addresses: BTreeMap<ProcessId, BTreeMap<Vec<u8>, usize>>,
}

run_local! {
    static VARIABLES: RefCell<Variables>;
}

/// Gives a new process the variables that must not depend on the machine of the test.
pub(in crate::service) fn preset(process: ProcessId, host_name: &str) {
    set(process, b"HOSTNAME", CString::new(host_name).ok().as_deref());
    set(process, b"TOKIO_WORKER_THREADS", Some(c"2"));
    for name in ["all_proxy", "http_proxy", "https_proxy"] {
        set(process, name.as_bytes(), None);
        set(process, name.to_uppercase().as_bytes(), None);
    }
}

pub(in crate::service) fn set(process: ProcessId, name: &[u8], value: Option<&CStr>) {
    VARIABLES.with_borrow_mut(|Variables { values, addresses }| {
        values.extend(value.map(CStr::to_owned));
        let kept = value.and_then(|value| values.get(value));
        let address = kept.map_or(0, |value| value.as_ptr().expose_provenance());
        addresses.entry(process).or_default().insert(name.to_vec(), address);
    });
}

/// Returns the variables that a process has set, and those that it has removed.
pub(in crate::service) fn of_process(process: ProcessId) -> Vec<(OsString, Option<OsString>)> {
    VARIABLES.with_borrow(|Variables { values, addresses }| {
        let value_at = |address: usize| values.iter().find(|it| it.as_ptr().addr() == address);
        let text = |bytes: &[u8]| OsStr::from_bytes(bytes).to_owned();
        let own = addresses.get(&process).into_iter().flatten();
        own.map(|(name, at)| (text(name), value_at(*at).map(|it| text(it.to_bytes())))).collect()
    })
}

/// Takes a name and a value that each end with a zero.
pub(super) fn assign(bytes: &[u8]) -> CallResult<()> {
    let name = until_zero(bytes);
    let value = bytes.get(name.len() + 1..).and_then(|it| CStr::from_bytes_with_nul(it).ok());
    let value = value.ok_or("sets a variable of more than 16 KiB. Use `env.set_var`")?;
    set(current(), name, Some(value));
    Ok(())
}

pub(super) fn address_of(name: &[u8]) -> CallResult {
    let own = |all: &RefCell<Variables>| {
        all.try_borrow().ok()?.addresses.get(&current())?.get(name).copied()
    };
    Ok(VARIABLES.try_with(own).ok().flatten().ok_or(Errno::NotFound)? as i64)
}
