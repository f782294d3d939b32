//! The program `quorate`. See `docs/cli.md`.

fn main() -> std::process::ExitCode {
    quorate_cli::main(std::env::args_os().collect())
}
