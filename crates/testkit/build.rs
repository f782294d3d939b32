//! Compiles the layer between simulated services and the C library.

use std::io::{self, Write as _};

fn main() -> io::Result<()> {
    let files = ["layer.h", "endings.c", "process.c", "sockets.c", "threads.c"];
    let files = files.map(|name| format!("src/service/system/{name}"));
    files.iter().try_for_each(|file| writeln!(io::stdout(), "cargo::rerun-if-changed={file}"))?;
    writeln!(io::stdout(), "cargo::rustc-check-cfg=cfg(tokio_unstable)")?;
    #[cfg(feature = "tokio")]
    if std::env::var("TARGET").is_ok_and(|target| target.ends_with("-linux-gnu"))
        // A static C library has the same names.
        && !std::env::var("CARGO_CFG_TARGET_FEATURE").is_ok_and(|it| it.contains("crt-static"))
    {
        // No Rust code names its functions, so a linker could leave them out.
        let mut build = cc::Build::new();
        // An exit unwinds through them.
        build.flag("-fexceptions");
        build.files(&files[1..]).link_lib_modifier("+whole-archive").compile("quorate_system");
    }
    Ok(())
}
