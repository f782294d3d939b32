//! Describes the time marks, holds and limits of a member as text. They exist from format 8 on.

use std::time::UNIX_EPOCH;

use quorate::error::KvError;
use quorate::history::{At, Keys};
use quorate::recipes::Delivery;
use quorate::{Error, Node};

use super::contents::line;

/// Describes the time and the user of each change, the limits, and the hold of the [`delivery`].
pub(crate) fn history(node: &Node) -> Result<String, Error> {
    let mut text = String::new();
    for change in node.history(Keys::all()) {
        let change = change?;
        let key = change.key.escape_ascii();
        let time = change.time.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let user = change.user;
        line(&mut text, format!("change of {key} in {} at {time:?} by {user:?}", change.revision));
    }
    for usage in node.list_usage("").wait()? {
        let prefix = usage.prefix.escape_ascii();
        let limits = usage.limits;
        line(&mut text, format!("{prefix} has {} keys, {} bytes", usage.keys, usage.bytes));
        line(&mut text, format!("  at most {:?} keys", limits.keys_max));
        line(&mut text, format!("  at most {:?} bytes", limits.bytes_max));
        line(&mut text, format!("  at most {:?} writes a second", limits.writes_per_second_max));
        line(&mut text, format!("  at most {:?} watches", limits.watches_max));
    }
    let lag = delivery(node).lag().wait()?;
    line(&mut text, format!("delivery lags {} changes, {} revisions", lag.changes, lag.revisions));
    let refused = node.compact(node.revision_at(At::Now).wait()?).wait();
    let is_held = matches!(refused, Err(Error::Refused(KvError::HistoryHeld { .. })));
    line(&mut text, format!("history is held: {is_held}"));
    Ok(text)
}

/// Returns the delivery of the golden folders.
pub(crate) fn delivery(node: &Node) -> Delivery {
    Delivery::new(node, "deliveries/mirror", "key/")
}
