//! The namespace in which the keys of an operation or a comparison are meant.

use std::sync::Arc;

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::http_status::PAGE_SETTING;
use crate::client::base::recipe_error::RecipeError;

/// The same key means other data in another namespace. Without this, the deletion of one tenant's
/// value would delete that of the tenant whose transaction sends it.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum KeyOrigin {
    /// No handle has built it, so it has the keys of the transaction.
    Any,
    Namespace(Option<Arc<[u8]>>),
}

/// Why a request that was put together cannot be sent.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum TxnFault {
    OtherNamespace,
    NestedInsert,
    NestedFence,
    ZeroLimit,
}

impl KeyOrigin {
    pub(crate) fn of(client: &Client) -> Self {
        Self::Namespace(client.namespace.clone())
    }

    /// Returns the fault if the keys are not those of `client`.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M523))]
    pub(crate) fn fault_in(&self, client: &Client) -> Option<TxnFault> {
        match self {
            Self::Namespace(own) if *own != client.namespace => Some(TxnFault::OtherNamespace),
            _ => None,
        }
    }
}

impl From<TxnFault> for Error {
    fn from(fault: TxnFault) -> Self {
        let reason = match fault {
            TxnFault::OtherNamespace => return RecipeError::OtherNamespace.into(),
            TxnFault::ZeroLimit => {
                let reason = "it is below 1; to read all keys, set no `limit`";
                return RecipeError::invalid(PAGE_SETTING, reason);
            }
            TxnFault::NestedInsert => "one with an insert cannot be nested in another one",
            TxnFault::NestedFence => "one with a fence cannot be nested; fence the outer one",
        };
        RecipeError::invalid("transaction", reason)
    }
}
