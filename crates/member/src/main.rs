//! The program `member`, which is the same as `quorate member`.

fn main() -> std::process::ExitCode {
    quorate_member::main(std::env::args_os())
}
