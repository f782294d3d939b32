//! The encoding of texts, and of values of which only the text travels.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;

use super::{Bytes, Wire, put_slice};

impl Wire for String {
    fn put(&self, out: &mut Vec<u8>) {
        put_slice(self.as_bytes(), out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        str::from_utf8(&Bytes::take(input)?).ok().map(str::to_owned)
    }
}

/// A path on another machine is only shown.
impl Wire for PathBuf {
    fn put(&self, out: &mut Vec<u8>) {
        put_slice(self.to_string_lossy().as_bytes(), out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        String::take(input).map(Self::from)
    }
}

/// A literal of the sender's program.
impl Wire for &'static str {
    fn put(&self, out: &mut Vec<u8>) {
        put_slice(self.as_bytes(), out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        String::take(input).map(crate::codec::literal)
    }
}

impl Wire for Arc<dyn Error + Send + Sync> {
    fn put(&self, out: &mut Vec<u8>) {
        self.to_string().put(out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        String::take(input).map(|text| Box::<dyn Error + Send + Sync>::from(text).into())
    }
}
