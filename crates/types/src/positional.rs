//! The encoding of the results that cluster version 6 keeps. A member that replays a log of that
//! version must write the same bytes as the others did, so it never changes. The handshake of
//! remote clients has it, too.
//!
//! The fields of a struct follow each other without names, and an enum begins with the tag of its
//! variant. A later variant gets a tag that no reader accepts.
//!
//! For the crates of this workspace; applications must not use this module.

mod macros;

use std::time::{Duration, SystemTime};

use bytes::Buf as _;
pub use bytes::Bytes;

pub use crate::{wire_enum, wire_message, wire_struct};

/// A value with a positional encoding. It takes at least one byte.
pub trait Wire: Sized {
    /// Appends the encoded value.
    fn put(&self, out: &mut Vec<u8>);

    /// Removes a value from the start of `input`; returns `None` if that is malformed. The memory
    /// of the value is proportional to its encoded size. Its [`Bytes`] share the buffer of `input`.
    fn take(input: &mut Bytes) -> Option<Self>;
}

/// Returns the encoded value.
pub fn encode(value: &impl Wire) -> Bytes {
    let mut out = Vec::new();
    value.put(&mut out);
    out.into()
}

/// Decodes a value; returns `None` if it is malformed or bytes follow it.
pub fn decode<T: Wire>(mut input: Bytes) -> Option<T> {
    T::take(&mut input).filter(|_| input.is_empty())
}

/// Appends bytes after their length, as [`Bytes`] does.
pub fn put_slice(bytes: &[u8], out: &mut Vec<u8>) {
    bytes.len().put(out);
    out.extend_from_slice(bytes);
}

/// Appends a protobuf message after its length.
pub fn put_message(message: &impl prost::Message, out: &mut Vec<u8>) {
    message.encode_length_delimited(out).expect("a vector grows");
}

/// Removes what [`put_message`] has appended.
pub fn take_message<T: crate::codec::Record>(input: &mut Bytes) -> Option<T> {
    T::read_fields(<Bytes as Wire>::take(input)?)
}

impl Wire for u8 {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self);
    }

    #[inline]
    fn take(input: &mut Bytes) -> Option<Self> {
        input.try_get_u8().ok()
    }
}

/// A varint, as in protobuf.
impl Wire for u64 {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        let mut rest = *self;
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }

    #[inline]
    fn take(input: &mut Bytes) -> Option<Self> {
        prost::encoding::decode_varint(input).ok()
    }
}

/// Implements the encoding of an integer as that of a wider one.
macro_rules! narrow {
    ($($narrow:ty as $wide:ty),*) => {$(
        impl Wire for $narrow {
            #[inline]
            fn put(&self, out: &mut Vec<u8>) {
                (*self as $wide).put(out);
            }

            #[inline]
            fn take(input: &mut Bytes) -> Option<Self> {
                <$wide>::take(input)?.try_into().ok()
            }
        }
    )*};
}

narrow!(u32 as u64, usize as u64, i32 as i64);

/// The varint of the two's complement, as protobuf's `int64`.
impl Wire for i64 {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        self.cast_unsigned().put(out);
    }

    #[inline]
    fn take(input: &mut Bytes) -> Option<Self> {
        u64::take(input).map(u64::cast_signed)
    }
}

impl Wire for bool {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    #[inline]
    fn take(input: &mut Bytes) -> Option<Self> {
        u8::take(input).filter(|byte| *byte <= 1).map(|byte| byte == 1)
    }
}

impl Wire for Bytes {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        put_slice(self, out);
    }

    #[inline]
    fn take(input: &mut Bytes) -> Option<Self> {
        let size = usize::take(input)?;
        (size <= input.len()).then(|| input.split_to(size))
    }
}

/// The seconds and nanoseconds since 1970. Members know no earlier times.
impl Wire for SystemTime {
    fn put(&self, out: &mut Vec<u8>) {
        let time = self.duration_since(Self::UNIX_EPOCH).unwrap_or_default();
        (time.as_secs(), time.subsec_nanos()).put(out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        let (seconds, nanos) = Wire::take(input)?;
        if nanos >= 1_000_000_000 {
            return None;
        }
        Self::UNIX_EPOCH.checked_add(Duration::new(seconds, nanos))
    }
}

impl Wire for String {
    fn put(&self, out: &mut Vec<u8>) {
        put_slice(self.as_bytes(), out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        str::from_utf8(&<Bytes as Wire>::take(input)?).ok().map(str::to_owned)
    }
}

/// A literal of the program that has written it.
impl Wire for &'static str {
    fn put(&self, out: &mut Vec<u8>) {
        put_slice(self.as_bytes(), out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        String::take(input).map(crate::codec::literal)
    }
}

impl<T: Wire> Wire for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        if bool::take(input)? { T::take(input).map(Some) } else { Some(None) }
    }
}

impl<T: Wire, E: Wire> Wire for Result<T, E> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_err().put(out);
        match self {
            Ok(value) => value.put(out),
            Err(error) => error.put(out),
        }
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        if bool::take(input)? { E::take(input).map(Err) } else { T::take(input).map(Ok) }
    }
}

/// A type that contains a list of itself must limit its own depth.
impl<T: Wire> Wire for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.len().put(out);
        self.iter().for_each(|item| item.put(out));
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        // The count may be a lie, so it reserves no memory.
        (0..u64::take(input)?).map(|_| T::take(input)).collect()
    }
}

impl<T: Wire> Wire for Box<T> {
    fn put(&self, out: &mut Vec<u8>) {
        T::put(self, out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        <T as Wire>::take(input).map(Self::new)
    }
}

macro_rules! tuples {
    ($(($($part:ident $index:tt),*))*) => {$(
        impl<$($part: Wire),*> Wire for ($($part,)*) {
            fn put(&self, out: &mut Vec<u8>) {
                $(self.$index.put(out);)*
            }

            fn take(input: &mut Bytes) -> Option<Self> {
                Some(($($part::take(input)?,)*))
            }
        }
    )*};
}

tuples!((A 0, B 1) (A 0, B 1, C 2, D 3));
