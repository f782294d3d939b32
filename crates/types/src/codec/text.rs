//! The encoding of texts, and of values of which only the text travels.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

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

/// A literal of the sender's program. The receiver keeps one copy of each for good.
impl Wire for &'static str {
    fn put(&self, out: &mut Vec<u8>) {
        put_slice(self.as_bytes(), out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        static LITERALS: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
        let text = String::take(input)?;
        let mut literals = LITERALS.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = literals.get(text.as_str()) {
            return Some(known);
        }
        if literals.len() == LITERALS_MAX || text.len() > LITERAL_SIZE_MAX {
            return Some("(text omitted)");
        }
        let literal: &'static str = text.leak();
        literals.insert(literal);
        Some(literal)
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

/// More literals than all errors of a member have. With their size, this bounds the memory that a
/// faulty sender can occupy.
const LITERALS_MAX: usize = 1024;

/// The size of a few lines of text.
const LITERAL_SIZE_MAX: usize = 512;
