//! Compiles the layer between simulated services and the C library.

use std::io::{self, Write as _};

fn main() -> io::Result<()> {
    const SOURCE: &str = "src/service/system.c";
    writeln!(io::stdout(), "cargo::rerun-if-changed={SOURCE}")?;
    writeln!(io::stdout(), "cargo::rustc-check-cfg=cfg(tokio_unstable)")?;
    #[cfg(feature = "tokio")]
    if std::env::var("TARGET").is_ok_and(|target| target.ends_with("-linux-gnu"))
// A static C library has the same names.
&& !std::env::var("CARGO_CFG_TARGET_FEATURE").is_ok_and(|it| it.contains("crt-static"))
    {
        // No Rust code names its functions, so a linker could leave them out.
        cc::Build::new().file(SOURCE).link_lib_modifier("+whole-archive").compile("quorate_system");
    }
    Ok(())
}
