//! Handles signals: the first one closes the member, the second one ends the program at once.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::thread;

use signal_hook::consts::{SIGINT, SIGQUIT, SIGTERM, SIGXFSZ};
use signal_hook::iterator::Signals;
use signal_hook::{flag, low_level};

use crate::run::StopEvent;

/// Lets a write beyond the limit of file sizes fail with an error that names the file. By default,
/// its signal kills the process without a word.
pub(crate) fn survive_file_size_limit() -> io::Result<()> {
    flag::register(SIGXFSZ, Arc::default()).map(drop)
}

/// Sends the first signal as an event. The next one has its default effect. `interrupt` is called
/// at the first one, to end waits while the member opens.
pub(crate) fn notify(
    events: Sender<StopEvent>,
    interrupt: impl Fn() + Send + 'static,
) -> io::Result<()> {
    let mut signals = Signals::new([SIGINT, SIGQUIT, SIGTERM])?;
    thread::Builder::new().name("signals".to_owned()).spawn(move || {
        let mut reported = false;
        for signal in signals.forever() {
            if reported {
                // This only returns for signals that do not end a process.
                let _ended = low_level::emulate_default_handler(signal);
            }
            // The receiver is gone once the member has stopped by itself.
            let _sent = events.send(StopEvent::Signal(signal));
            interrupt();
            reported = true;
        }
    })?;
    Ok(())
}
