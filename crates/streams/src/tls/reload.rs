//! Settings of TLS that follow their files.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use tracing::{info, warn};

use super::pem::{Pem, PemTexts, TlsFileError};

/// Settings that are built again when one of their files has changed. If the new content cannot be
/// used, the former settings stay.
pub struct ReloadedTls<T> {
    sources: Vec<Pem>,
    trusted: Vec<Pem>,
    build: Box<BuildFn<T>>,
    state: Mutex<ReloadState<T>>,
}

/// Builds the settings from the present contents, given those that are in use.
type BuildFn<T> = dyn Fn(&PemTexts, Option<&PemTexts>) -> Result<T, TlsFileError> + Send + Sync;

struct ReloadState<T> {
    loaded: Option<(Arc<PemTexts>, Arc<T>)>,
    /// When the files were last checked for changes; `None` during a check.
    looked: Option<Instant>,
    /// The failure of the last check, which is reported once.
    failure: Option<TlsFileError>,
    failure_count: u64,
}

impl<T: Send + Sync + 'static> ReloadedTls<T> {
    /// Creates the settings without reading any file. `trusted` are authorities and revocation
    /// lists. Their changes take effect even while one of the `own` files cannot be used.
    pub fn new<F>(trusted: Vec<Pem>, own: Vec<Pem>, build: F) -> Arc<Self>
    where
        F: Fn(&PemTexts, Option<&PemTexts>) -> Result<T, TlsFileError> + Send + Sync + 'static,
    {
        let looked = Some(Instant::now());
        let state = ReloadState { loaded: None, looked, failure: None, failure_count: 0 };
        let sources = [trusted.clone(), own].concat();
        Arc::new(Self { sources, trusted, build: Box::new(build), state: Mutex::new(state) })
    }

    /// Reads the files.
    ///
    /// # Errors
    ///
    /// If they cannot be used.
    pub fn reload(&self) -> Result<(), TlsFileError> {
        let former = self.state().loaded.as_ref().map(|(texts, _)| texts.clone());
        let load = |texts| self.load(texts, former.as_deref());
        let result = PemTexts::read(&self.sources).and_then(load);
        if let (Err(_), Some(former)) = (&result, &former) {
            let _first_error_counts = former.with_present(&self.trusted).and_then(load);
        }
        result
    }

    /// Reads the files on this thread, and returns the settings for a new connection.
    ///
    /// # Errors
    ///
    /// If the files could never be used.
    pub fn latest(&self) -> Result<Arc<T>, TlsFileError> {
        let result = self.reload();
        let former = std::mem::replace(&mut self.state().failure, result.clone().err());
        let loaded = self.loaded()?;
        if let Some(error) = result.err().filter(|error| former.as_ref() != Some(error)) {
            self.state().failure_count += 1;
            warn!(%error, "cannot reload the TLS certificates, keeping the loaded ones");
        }
        Ok(loaded)
    }

    /// Does the same for a thread that must not hang with the volume of the files. Another thread
    /// reads them at a limited rate, and this one waits for it briefly.
    ///
    /// # Errors
    ///
    /// As [`Self::latest`].
    pub fn current(self: &Arc<Self>) -> Result<Arc<T>, TlsFileError> {
        let due = self.state().looked.take_if(|looked| looked.elapsed() >= LOOK_INTERVAL);
        if due.is_some() && self.sources.iter().any(|source| matches!(source, Pem::File(_))) {
            let tls = self.clone();
            let (running, ended) = mpsc::channel::<()>();
            let look = move || {
                let _logged = tls.latest();
                tls.state().looked = Some(Instant::now());
                drop(running);
            };
            match thread::Builder::new().name("quorate-tls-reload".to_owned()).spawn(look) {
                Ok(_) => _ = ended.recv_timeout(LOOK_TIMEOUT),
                Err(_) => self.state().looked = Some(Instant::now()),
            }
        }
        self.loaded()
    }

    /// Returns how often files were replaced with ones that cannot be used.
    pub fn failure_count(&self) -> u64 {
        self.state().failure_count
    }

    fn load(&self, texts: PemTexts, former: Option<&PemTexts>) -> Result<(), TlsFileError> {
        if former == Some(&texts) {
            return Ok(());
        }
        let built = (self.build)(&texts, former)?;
        self.state().loaded = Some((Arc::new(texts), Arc::new(built)));
        if !self.sources.is_empty() {
            info!(files = ?self.sources, "loaded the TLS certificates");
        }
        Ok(())
    }

    fn loaded(&self) -> Result<Arc<T>, TlsFileError> {
        let state = self.state();
        let unread = || TlsFileError::new("the certificate", "it was not loaded");
        let loaded = state.loaded.as_ref().map(|(_, built)| built.clone());
        loaded.ok_or_else(|| state.failure.clone().unwrap_or_else(unread))
    }

    fn state(&self) -> MutexGuard<'_, ReloadState<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> fmt::Debug for ReloadedTls<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.sources.fmt(f)
    }
}

/// The shortest interval between two checks of the files: short enough for an operator that
/// waits for a change to take effect, long enough that frequent connections cost nothing.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a connection waits for that check before it uses the loaded certificates.
const LOOK_TIMEOUT: Duration = Duration::from_millis(250);
