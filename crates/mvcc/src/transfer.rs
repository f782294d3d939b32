//! The content of a store as records that do not depend on its tables, for other stores.

mod exporter;
mod loader;

pub use exporter::Exporter;
pub use loader::Loader;

use quorate_storage::Table;

use crate::auth::rows::V2_PREFIX;
use crate::members::membership::MEMBERS_KEY;
use crate::snapshot::meta_records::is_native_record;
use crate::v2::V2_KEY;
use crate::{META, NODE_EVENTS, NODE_TTLS, NODES, VERSIONS};

/// Returns whether a row is transferred as it is: it belongs to the v2 store or its users, to the
/// timeline, a timer, a hold or a limit, it lists the members, or it describes an old version.
fn is_plain_row(table: Table, key: &[u8]) -> bool {
    match table {
        NODES | NODE_EVENTS | NODE_TTLS | VERSIONS => true,
        META if is_native_record(key) => true,
        META => key == V2_KEY || key == MEMBERS_KEY || key.starts_with(V2_PREFIX.as_bytes()),
        _ => false,
    }
}
