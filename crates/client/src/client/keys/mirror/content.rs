//! The parsed values of a mirror at one revision.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::KeyValue;
use quorate_types::Instant;
use rpds::RedBlackTreeMapSync;

use crate::client::Client;
use crate::client::base::error::Error;
use crate::client::base::recipe_error::RecipeError;
use crate::client::base::work_report::WorkFault;

/// Only the handles know the type of the values, so the rest is compiled once.
pub(crate) type AnyValue = Arc<dyn Any + Send + Sync>;

/// The keys by name. A clone takes constant time.
#[derive(Clone, Default)]
pub(crate) struct MirrorContent {
    pub(crate) keys: RedBlackTreeMapSync<Bytes, MirroredKey>,
    /// The keys whose present values cannot be parsed.
    pub(crate) invalid: RedBlackTreeMapSync<Bytes, InvalidValue>,
    /// 0 before the first load.
    pub(crate) revision: i64,
    /// The revision of the last change of the keys, or a later one if that is unknown.
    pub(crate) changed: i64,
    /// It has every write that was acknowledged before this time.
    pub(crate) confirmed: Instant,
}

#[derive(Clone)]
pub(crate) struct MirroredKey {
    /// The last valid value since the key was created, if one is known.
    pub(super) value: Option<AnyValue>,
    pub(super) create_revision: i64,
}

pub(crate) struct InvalidValue {
    pub(super) key: Bytes,
    revision: i64,
    pub(crate) reason: String,
}

impl MirrorContent {
    pub(crate) fn is_loaded(&self) -> bool {
        self.revision > 0
    }

    /// Returns the last valid value of a name; `None` only if its key does not exist.
    pub(crate) fn get(&self, name: &[u8]) -> Result<Option<&AnyValue>, Error> {
        self.keys.get(name).map(|key| self.value_of(name, key)).transpose()
    }

    pub(crate) fn value_of<'a>(
        &self,
        name: &[u8],
        key: &'a MirroredKey,
    ) -> Result<&'a AnyValue, Error> {
        key.value.as_ref().ok_or_else(|| self.problem(name).expect("it has no value").into())
    }

    /// Returns why the present value of a name cannot be used.
    pub(crate) fn problem(&self, name: &[u8]) -> Option<RecipeError> {
        let InvalidValue { key, revision, reason } = self.invalid.get(name)?;
        let key = String::from_utf8_lossy(key).into_owned();
        Some(RecipeError::BadValue { key, revision: *revision, reason: reason.clone() })
    }

    /// Returns what has to be reported, with a key.
    pub(super) fn fault(&self, client: &Client) -> Option<(WorkFault, Option<String>)> {
        let example = client.text_of_key(&self.invalid.first()?.1.key);
        Some((WorkFault::MalformedValues(self.invalid.size() as u64), Some(example)))
    }

    pub(super) fn put(&mut self, name: &[u8], kv: &KeyValue, parsed: Result<AnyValue, String>) {
        // Copied, so that a name does not keep the memory of its neighbours.
        let name = Bytes::copy_from_slice(name);
        self.forget_invalid(&name);
        let value = match parsed {
            Ok(value) => Some(value),
            Err(reason) => {
                let key = Bytes::copy_from_slice(&kv.key);
                let invalid = InvalidValue { key, revision: kv.mod_revision, reason };
                self.invalid.insert_mut(name.clone(), invalid);
                self.keys.get(&name).and_then(|known| known.value.clone())
            }
        };
        self.keys.insert_mut(name, MirroredKey { value, create_revision: kv.create_revision });
        self.changed = self.changed.max(kv.mod_revision);
    }

    pub(super) fn delete(&mut self, name: &[u8], revision: i64) {
        self.forget_invalid(name);
        self.keys.remove_mut(name);
        self.changed = revision;
    }

    fn forget_invalid(&mut self, name: &[u8]) {
        if self.invalid.contains_key(name) {
            self.invalid.remove_mut(name);
        }
    }
}

/// Returns a value with the type that its parser has given it.
pub(crate) fn typed<T: Send + Sync + 'static>(value: &AnyValue) -> Arc<T> {
    value.clone().downcast().expect(OF_PARSER)
}

pub(crate) fn borrowed<T: 'static>(value: &AnyValue) -> &T {
    value.downcast_ref().expect(OF_PARSER)
}

const OF_PARSER: &str = "a handle has the type of its parser";
