//! The writer of golden data, compiled with the latest release: `tests/upgrade/run golden STEM`.

extern crate v0_1_3 as quorate;
extern crate v0_1_3_kv_api as quorate_kv_api;

#[path = "../golden/write.rs"]
mod writer;

fn main() -> writer::Outcome {
    writer::main()
}
