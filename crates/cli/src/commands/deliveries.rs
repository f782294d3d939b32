//! `deliveries skip` in a running cluster.

use std::os::unix::ffi::OsStringExt as _;

use quorate::recipes::Delivery;

use super::keys::write_failure;
use crate::arguments::data::DeliveriesAction;
use crate::failure::Failure;
use crate::report::{Output, Record};

pub(super) fn run(action: DeliveriesAction, out: &mut Output) -> Result<(), Failure> {
    let DeliveriesAction::Skip { cluster, name, changed_key, revision } = action;
    let delivery = Delivery::stored(&cluster.connect()?, &name).wait()?;
    delivery.skip(changed_key.into_vec(), revision).wait().map_err(write_failure)?;
    out.report(&Record::default().with("done", true).with("kept_below", format!("{name}/failed/")))
}
