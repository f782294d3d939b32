//! The settings of the console.

/// The settings of the console in the browser; see
/// [`Builder::with_console`](crate::Builder::with_console).
///
/// By default the console changes nothing. While authentication is disabled, it serves only
/// browsers on the machine of the member.
///
/// ```
/// use quorate::{Config, MemoryData, Node};
/// use quorate_gateway::{ConsoleSettings, Gateway};
///
/// let node = Node::open(Config::in_memory(&MemoryData::new()))?;
/// let gateway = Gateway::builder(&node)
///     .listen("http://127.0.0.1:0")
///     .with_console(ConsoleSettings::default().writable())
///     .serve()?;
/// println!("open {}/console", gateway.urls()[0]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConsoleSettings {
    pub(super) is_writable: bool,
    pub(super) is_remote_without_users: bool,
}

impl ConsoleSettings {
    /// Allows changes, repairs and the download of backups. While authentication is enabled, each
    /// user may do only what its roles permit. Default: read-only.
    #[must_use]
    pub fn writable(mut self) -> Self {
        self.is_writable = true;
        self
    }

    /// Serves browsers on other machines even while authentication is disabled. Each of them can
    /// then read all keys. Default: only connections over loopback and unix sockets.
    #[must_use]
    pub fn remote_without_users(mut self) -> Self {
        self.is_remote_without_users = true;
        self
    }
}
