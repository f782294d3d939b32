//! What all uses of TLS share: members, remote clients and the gateway. For the crates of this
//! workspace; applications must not use this module.

pub(crate) mod pem;
mod reload;
mod secret;
#[cfg(feature = "secret-keys")]
mod secret_key;

pub use self::pem::{PemTexts, TlsFileError};
pub use self::reload::ReloadedTls;
pub use self::secret::{NEWLINE_HINT, check_secret, ends_with_newline, weakness};
#[cfg(feature = "secret-keys")]
pub use self::secret_key::{KeyPurpose, derive_key};
