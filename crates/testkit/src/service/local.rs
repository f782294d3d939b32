//! The values of a run. They belong to its thread, and the threads of services reach them, too.

use std::cell::{Cell, RefCell};
use std::thread::{AccessError, LocalKey};

use super::system::on_run_thread;

/// Declares values as `thread_local!` does. Each begins as its default, unless one is given.
macro_rules! run_local {
    ($($(#[$meta:meta])* $scope:vis static $name:ident: $type:ty $(= $first:expr)?;)*) => {$(
        $(#[$meta])*
        $scope const $name: $crate::service::local::RunLocal<$type> = {
            thread_local!(static KEY: $type = run_local!(@first $($first)?));
            $crate::service::local::RunLocal(&KEY)
        };
    )*};
    (@first) => { Default::default() };
    (@first $first:expr) => { $first };
}
pub(super) use run_local;

pub(crate) struct RunLocal<T: 'static>(pub(crate) &'static LocalKey<T>);

impl<T> RunLocal<T> {
    pub(super) fn try_with<R>(&self, work: impl FnOnce(&T) -> R) -> Result<R, AccessError> {
        on_run_thread(|| self.0.try_with(work))
    }
}

impl<T: Copy> RunLocal<Cell<T>> {
    pub(crate) fn get(&self) -> T {
        on_run_thread(|| self.0.get())
    }

    pub(crate) fn set(&self, value: T) {
        on_run_thread(|| self.0.set(value));
    }
}

impl<T: Default> RunLocal<RefCell<T>> {
    pub(crate) fn with_borrow<R>(&self, work: impl FnOnce(&T) -> R) -> R {
        on_run_thread(|| self.0.with_borrow(work))
    }

    pub(crate) fn with_borrow_mut<R>(&self, work: impl FnOnce(&mut T) -> R) -> R {
        on_run_thread(|| self.0.with_borrow_mut(work))
    }

    pub(crate) fn set(&self, value: T) {
        on_run_thread(|| self.0.set(value));
    }

    pub(crate) fn take(&self) -> T {
        on_run_thread(|| self.0.take())
    }
}
