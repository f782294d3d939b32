//! An alias of the program `quorate`, for scripts that call `backup`. See `docs/cli.md`.
//!
//! ```text
//! cargo run --release --example backup -- save DATA FILE
//! ```
//!
//! A running member writes its own backups: `node.backup(file)`.

fn main() -> std::process::ExitCode {
    quorate_cli::main(std::iter::once("backup".into()).chain(std::env::args_os().skip(1)).collect())
}
