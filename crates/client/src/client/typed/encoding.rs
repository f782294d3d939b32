//! Encodings of values.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::base::json;
use crate::client::base::malformed::Malformed;

/// An encoding of values as bytes. All members, and all versions of the applications that share the
/// values, must be able to decode what the others have encoded.
///
/// ```
/// use quorate::typed::{Encoding, Malformed};
/// use serde::{Serialize, de::DeserializeOwned};
///
/// /// For reading the values with other tools.
/// #[derive(Clone)]
/// struct Indented;
///
/// impl Encoding for Indented {
///     fn encode<T: Serialize>(&self, value: &T) -> Result<Vec<u8>, Malformed> {
///         Ok(serde_json::to_vec_pretty(value)?)
///     }
///
///     fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, Malformed> {
///         Ok(serde_json::from_slice(bytes)?)
///     }
/// }
/// # assert_eq!(Indented.decode::<Vec<u8>>(&Indented.encode(&[1, 2]).unwrap()).unwrap(), [1, 2]);
/// ```
pub trait Encoding: Clone + Send + Sync + 'static {
    /// Whether this is [`Json`]. Applications must not set it.
    #[doc(hidden)]
    const IS_JSON: bool = false;

    /// Encodes a value.
    ///
    /// # Errors
    ///
    /// If the value cannot be represented in this encoding.
    fn encode<T: Serialize>(&self, value: &T) -> Result<Vec<u8>, Malformed>;

    /// Decodes a value.
    ///
    /// # Errors
    ///
    /// If the bytes are not the encoding of a `T`.
    fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, Malformed>;
}

/// JSON without whitespace. It refuses what it could not read back: NaN, infinite numbers,
/// `Some(None)`, `Some(())`, and more than 127 levels.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Json;

impl Encoding for Json {
    const IS_JSON: bool = true;

    fn encode<T: Serialize>(&self, value: &T) -> Result<Vec<u8>, Malformed> {
        json::encode(value)
    }

    fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, Malformed> {
        Ok(serde_json::from_slice(bytes)?)
    }
}
