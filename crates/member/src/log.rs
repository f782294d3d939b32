//! Configures the target and the format of log events.

use std::io::{self, IsTerminal as _};

use tracing::Level;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{Layer, Registry};

use crate::given::{BadValue, FlagValues};

/// Begins to write events of `tracing`.
pub(crate) fn begin(given: &FlagValues) -> Result<(), BadValue> {
    let level = match &given.text("log-level").to_lowercase()[..] {
        "debug" => Level::DEBUG,
        "info" => Level::INFO,
        "warn" | "warning" => Level::WARN,
        // etcd has two more levels, which end the program.
        "error" | "panic" | "fatal" | "dpanic" => Level::ERROR,
        _ => return Err(given.wrong("log-level", "expected debug, info, warn or error")),
    };
    let mut layers = Vec::new();
    let mut journal_error = None;
    for output in given.list("log-outputs") {
        layers.push(match (output == "systemd/journal").then(tracing_journald::layer) {
            None => text_layer(given, &output)?,
            Some(Ok(journal)) => journal.boxed(),
            Some(Err(error)) => {
                journal_error = Some(error);
                text_layer(given, "stderr")?
            }
        });
    }
    Registry::default().with(layers).with(LevelFilter::from(level)).init();
    if let Some(error) = journal_error {
        tracing::warn!(%error, "cannot connect to the journal, logging to stderr");
    }
    Ok(())
}

/// Returns a layer that writes lines to a standard stream or a file.
fn text_layer(
    given: &FlagValues,
    output: &str,
) -> Result<Box<dyn Layer<Registry> + Send + Sync>, BadValue> {
    let (writer, has_colors) = match output {
        "default" | "stderr" => (BoxMakeWriter::new(io::stderr), io::stderr().is_terminal()),
        "stdout" => (BoxMakeWriter::new(io::stdout), io::stdout().is_terminal()),
        path => {
            let file = std::fs::OpenOptions::new().create(true).append(true).open(path);
            let file = file.map_err(|error| given.wrong("log-outputs", error))?;
            (BoxMakeWriter::new(std::sync::Mutex::new(file)), false)
        }
    };
    let layer = tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(has_colors);
    match given.text("log-format") {
        "json" => Ok(layer.json().boxed()),
        "console" => Ok(layer.boxed()),
        _ => Err(given.wrong("log-format", "expected console or json")),
    }
}
