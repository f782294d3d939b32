//! What the first leader of a new cluster knows of the members.

use std::sync::Arc;

use bytes::Bytes;
use quorate_types::MemberId;

use crate::membership::target::Origin;

/// Returns the command that registers the members of a new cluster, given what its first leader
/// knows of each voter. `None` if they cannot be registered yet.
pub type BootstrapCommand = Arc<dyn Fn(&[BootstrapMember]) -> Option<Bytes> + Send + Sync>;

/// A voter of a new cluster, as its first leader knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BootstrapMember {
    /// Its id.
    pub id: MemberId,
    /// The newest command version that it supports; `None` if nothing was received from it.
    pub version: Option<u32>,
    /// Its data folder and incarnation, if it has reported them.
    pub origin: Option<Origin>,
}
