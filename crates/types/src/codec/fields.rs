//! The encoding of numbers, texts, lists and other types of the standard library.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::error::Error;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use super::{Bytes, Field, FieldValue, Output, Record};
use crate::{ByteSize, ClusterId, DataId, Instant, LogIndex, MemberId, Term, proto_fields};

/// Encodes types as a varint, given the conversions to and from `u64`.
macro_rules! numbers {
    ($($name:ty: $to:expr, $from:expr;)*) => {$(
        impl Field for $name {
            fn write(&self, number: u32, out: &mut Output<'_>) {
                out.number(number, $to(*self));
            }

            fn read(value: FieldValue) -> Option<Self> {
                value.number().and_then($from)
            }

            fn is_default(&self) -> bool {
                $to(*self) == 0
            }
        }
    )*};
}

numbers! {
    u64: u64::from, Some;
    u32: u64::from, |it| it.try_into().ok();
    usize: |it: usize| it as u64, |it| it.try_into().ok();
    i64: i64::cast_unsigned, |it| Some(it.cast_signed());
    i32: |it: i32| i64::from(it).cast_unsigned(), |it| it.cast_signed().try_into().ok();
    bool: u64::from, |it| Some(it != 0);
    ClusterId: ClusterId::get, ClusterId::from_u64;
    MemberId: MemberId::get, MemberId::from_u64;
    DataId: DataId::get, DataId::from_u64;
    LogIndex: LogIndex::get, |it| Some(LogIndex::new(it));
    Term: Term::get, |it| Some(Term::new(it));
    ByteSize: ByteSize::bytes, |it| Some(ByteSize::new(it));
    Instant: Instant::as_nanos, |it| Some(Instant::from_nanos(it));
}

/// Encodes types as bytes, given the conversions to and from those.
macro_rules! slices {
    ($($name:ty: |$value:ident| $to:expr, $from:expr;)*) => {$(
        impl Field for $name {
            fn write(&self, number: u32, out: &mut Output<'_>) {
                let $value = self;
                out.slice(number, $to);
            }

            fn read(value: FieldValue) -> Option<Self> {
                value.bytes().and_then($from)
            }

            fn is_default(&self) -> bool {
                let $value = self;
                $to.is_empty()
            }
        }
    )*};
}

// Of a path or a foreign error, only the text travels.
slices! {
    Bytes: |it| it, Some;
    Vec<u8>: |it| it, |it| Some(it.to_vec());
    String: |it| it.as_bytes(), text;
    &'static str: |it| it.as_bytes(), |it| text(it).map(literal);
    PathBuf: |it| it.to_string_lossy().as_bytes(), |it| text(it).map(PathBuf::from);
    Arc<dyn Error + Send + Sync>: |it| it.to_string().as_bytes(),
        |it| Some(Box::<dyn Error + Send + Sync>::from(text(it)?).into());
}

impl<T: Record> Field for T {
    fn write(&self, number: u32, out: &mut Output<'_>) {
        out.message(number, &|out| self.write_fields(out));
    }

    fn read(value: FieldValue) -> Option<Self> {
        Self::read_fields(value.bytes()?)
    }
}

impl<T: Field> Field for Option<T> {
    fn write(&self, number: u32, out: &mut Output<'_>) {
        self.iter().for_each(|value| value.write(number, out));
    }

    fn read(value: FieldValue) -> Option<Self> {
        if matches!(value, FieldValue::Missing) { Some(None) } else { T::read(value).map(Some) }
    }

    fn merge(&mut self, value: FieldValue) -> Option<()> {
        match self {
            Some(earlier) => earlier.merge(value),
            None => T::read(value).map(|read| *self = Some(read)),
        }
    }
}

/// A repeated field. A type that contains a list of itself must limit its own depth.
impl<T: Field> Field for Vec<T> {
    fn write(&self, number: u32, out: &mut Output<'_>) {
        self.iter().for_each(|item| item.write(number, out));
    }

    fn read(value: FieldValue) -> Option<Self> {
        Option::<T>::read(value).map(Self::from_iter)
    }

    fn merge(&mut self, value: FieldValue) -> Option<()> {
        T::read(value).map(|item| self.push(item))
    }
}

impl<T: Field, E: Field> Record for Result<T, E> {
    fn write_fields(&self, out: &mut Output<'_>) {
        match self {
            Ok(value) => value.write(1, out),
            Err(error) => error.write(2, out),
        }
    }

    fn read_fields(input: Bytes) -> Option<Self> {
        proto_fields!(input => 1: value, 2: error);
        Option::map(value, Ok).or_else(|| Option::map(error, Err))
    }
}

impl<T: Record> Record for Box<T> {
    fn write_fields(&self, out: &mut Output<'_>) {
        T::write_fields(self, out);
    }

    fn read_fields(input: Bytes) -> Option<Self> {
        nested(|| T::read_fields(input)).map(Self::new)
    }
}

impl<T: Record> Record for Arc<T> {
    fn write_fields(&self, out: &mut Output<'_>) {
        T::write_fields(self, out);
    }

    fn read_fields(input: Bytes) -> Option<Self> {
        nested(|| T::read_fields(input)).map(Self::new)
    }
}

impl<A: Field, B: Field> Record for (A, B) {
    fn write_fields(&self, out: &mut Output<'_>) {
        out.field(1, &self.0);
        out.field(2, &self.1);
    }

    fn read_fields(input: Bytes) -> Option<Self> {
        proto_fields!(input => 1: first, 2: second);
        Some((first, second))
    }
}

impl<A: Field, B: Field, C: Field> Record for (A, B, C) {
    fn write_fields(&self, out: &mut Output<'_>) {
        out.field(1, &self.0);
        out.field(2, &self.1);
        out.field(3, &self.2);
    }

    fn read_fields(input: Bytes) -> Option<Self> {
        proto_fields!(input => 1: first, 2: second, 3: third);
        Some((first, second, third))
    }
}

/// Seconds and nanoseconds.
impl Record for Duration {
    fn write_fields(&self, out: &mut Output<'_>) {
        (self.as_secs(), self.subsec_nanos()).write_fields(out);
    }

    fn read_fields(input: Bytes) -> Option<Self> {
        let (seconds, nanos) = Record::read_fields(input)?;
        (nanos < 1_000_000_000).then(|| Self::new(seconds, nanos))
    }
}

/// The time since 1970. Members know no earlier times.
impl Record for SystemTime {
    fn write_fields(&self, out: &mut Output<'_>) {
        self.duration_since(Self::UNIX_EPOCH).unwrap_or_default().write_fields(out);
    }

    fn read_fields(input: Bytes) -> Option<Self> {
        Self::UNIX_EPOCH.checked_add(Record::read_fields(input)?)
    }
}

fn text(bytes: Bytes) -> Option<String> {
    str::from_utf8(&bytes).ok().map(str::to_owned)
}

/// Returns a literal of the sender's program. The receiver keeps one copy of each for good.
pub(crate) fn literal(text: String) -> &'static str {
    static LITERALS: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut literals = LITERALS.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = literals.get(text.as_str()) {
        return known;
    }
    if literals.len() == LITERALS_MAX || text.len() > LITERAL_SIZE_MAX {
        return "(text omitted)";
    }
    let literal: &'static str = text.leak();
    literals.insert(literal);
    literal
}

/// Decodes a value behind a pointer, through which a type can contain itself.
pub(crate) fn nested<T>(read: impl FnOnce() -> Option<T>) -> Option<T> {
    thread_local!(static DEPTH: Cell<u32> = const { Cell::new(0) });
    let depth = DEPTH.get();
    if depth == DEPTH_MAX {
        return None;
    }
    DEPTH.set(depth + 1);
    let value = read();
    DEPTH.set(depth);
    value
}

/// The largest number of nested pointers, which protects the stack. The deepest values are errors
/// with a few causes.
const DEPTH_MAX: u32 = 16;

/// More literals than all errors of a member have. With their size, this bounds the memory that a
/// faulty sender can occupy.
const LITERALS_MAX: usize = 1024;

/// The size of a few lines of text.
const LITERAL_SIZE_MAX: usize = 512;
