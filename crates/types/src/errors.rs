//! The failures of a member, which its clients return. The crates that cause them export them.

mod consensus;
mod stop;
mod storage;
mod store;

pub use self::consensus::CoreError;
pub use self::consensus::ProposeError;
pub use self::stop::{MachineError, StopCause};
pub use self::storage::StorageError;
pub use self::store::StoreError;
