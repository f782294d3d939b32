//! The encoding of the values that members and remote clients exchange, and of kept results.
//!
//! It is protobuf. Messages with a derive of `prost` are embedded as they are. Released types that
//! cannot have one get their field numbers from a table. A reader skips unknown fields and gives
//! missing ones their default, so a table may gain rows. A number is never used again.
//!
//! For the crates of this workspace; applications must not use this module.

mod errors;
mod fields;
mod macros;
mod samples;
mod status;
#[cfg(test)]
mod tests;

pub use bytes::Bytes;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};

pub use self::errors::{ErrorFlags, ErrorRecord};
pub(crate) use self::fields::literal;
pub use self::samples::{check_positional_samples, check_samples};
use crate::positional::{self, Wire};
pub use crate::{proto_enum, proto_error, proto_message, proto_struct};

/// A protobuf message.
pub trait Record: Sized {
    /// Appends the fields.
    fn write_fields(&self, out: &mut Output<'_>);

    /// Decodes the fields; `None` if they are malformed, or contain a variant that is unknown. The
    /// [`Bytes`] of the value share the buffer of `input`.
    fn read_fields(input: Bytes) -> Option<Self>;
}

/// A field of a message.
pub trait Field: Sized {
    /// Appends the field.
    fn write(&self, number: u32, out: &mut Output<'_>);

    /// Decodes the field.
    fn read(value: FieldValue) -> Option<Self>;

    /// Returns whether a message leaves the field out. So a new field changes no kept result until
    /// it is used.
    fn is_default(&self) -> bool {
        false
    }

    /// Adds a further occurrence of the field. The last one counts, except in a list.
    fn merge(&mut self, value: FieldValue) -> Option<()> {
        Self::read(value).map(|read| *self = read)
    }
}

/// The content of a field.
#[derive(Clone, Debug)]
pub enum FieldValue {
    /// The message lacks the field.
    Missing,
    /// A varint.
    Number(u64),
    /// Bytes, a text or a message.
    Bytes(Bytes),
    /// A wire type that no table uses.
    Other,
}

/// Where fields are appended.
#[derive(Debug)]
pub struct Output<'a> {
    bytes: &'a mut Vec<u8>,
    is_stored: bool,
    /// The bytes that the caller appends, before and after their message is reached.
    announced_size: usize,
    omitted_size: usize,
}

/// Returns a message as it is sent.
pub fn encode(record: &impl Record) -> Bytes {
    let mut bytes = Vec::new();
    record.write_fields(&mut Output::sent(&mut bytes));
    bytes.into()
}

/// Decodes a kept result, which is in this encoding or in the [`positional`] one. A field begins
/// with a byte of at least 8, and a positional result with a lower one.
pub fn decode<T: Record + Wire>(input: Bytes) -> Option<T> {
    match input.first() {
        Some(..8) => positional::decode(input),
        _ => T::read_fields(input),
    }
}

/// Removes the first field from a message; `None` if it is malformed.
pub fn next_field(input: &mut Bytes) -> Option<(u32, FieldValue)> {
    let (number, wire_type) = decode_key(input).ok()?;
    let value = match wire_type {
        WireType::Varint => FieldValue::Number(decode_varint(input).ok()?),
        WireType::LengthDelimited => {
            let size = usize::try_from(decode_varint(input).ok()?).ok()?;
            FieldValue::Bytes((size <= input.len()).then(|| input.split_to(size))?)
        }
        other => {
            skip_field(other, number, input, DecodeContext::default()).ok()?;
            FieldValue::Other
        }
    };
    Some((number, value))
}

/// Decodes a message with a derive of `prost`.
pub fn read_message<T: prost::Message + Default>(input: Bytes) -> Option<T> {
    T::decode(input).ok()
}

impl FieldValue {
    /// Returns the number, unless the field has another type.
    pub fn number(self) -> Option<u64> {
        match self {
            Self::Missing => Some(0),
            Self::Number(number) => Some(number),
            Self::Bytes(_) | Self::Other => None,
        }
    }

    /// Returns the bytes, unless the field has another type.
    pub fn bytes(self) -> Option<Bytes> {
        match self {
            Self::Missing => Some(Bytes::new()),
            Self::Bytes(bytes) => Some(bytes),
            Self::Number(_) | Self::Other => None,
        }
    }
}

impl<'a> Output<'a> {
    /// Appends what is sent to another process.
    pub fn sent(bytes: &'a mut Vec<u8>) -> Self {
        Self { bytes, is_stored: false, announced_size: 0, omitted_size: 0 }
    }

    /// Appends what the state machine keeps. All releases must produce the same bytes, so errors
    /// have neither flags nor texts.
    pub fn stored(bytes: &'a mut Vec<u8>) -> Self {
        Self { bytes, is_stored: true, announced_size: 0, omitted_size: 0 }
    }

    /// Appends a field, unless it has its default.
    pub fn field(&mut self, number: u32, value: &impl Field) {
        if !value.is_default() {
            value.write(number, self);
        }
    }

    /// Adds `size` further bytes of the first message with a derive of `prost` to all lengths.
    /// That message must end the output, and the caller appends those bytes.
    #[must_use]
    pub fn followed_by(self, size: usize) -> Self {
        Self { announced_size: size, ..self }
    }

    /// Appends the fields of a message with a derive of `prost`.
    pub fn fields_of(&mut self, message: &impl prost::Message) {
        message.encode_raw(self.bytes);
        self.omitted_size += std::mem::take(&mut self.announced_size);
    }

    /// Appends a field with the message that `write` appends.
    pub fn message(&mut self, number: u32, write: &dyn Fn(&mut Output<'_>)) {
        encode_key(number, WireType::LengthDelimited, self.bytes);
        let at = self.bytes.len();
        self.bytes.push(0);
        write(self);
        let size = self.bytes.len() - at - 1 + self.omitted_size;
        if size < 0x80 {
            self.bytes[at] = size as u8;
            return;
        }
        let mut length = [0; 10];
        encode_varint(size as u64, &mut &mut length[..]);
        self.bytes.splice(at..=at, length.into_iter().take(prost::length_delimiter_len(size)));
    }

    fn number(&mut self, number: u32, value: u64) {
        prost::encoding::uint64::encode(number, &value, self.bytes);
    }

    fn slice(&mut self, number: u32, value: &[u8]) {
        encode_key(number, WireType::LengthDelimited, self.bytes);
        encode_varint(value.len() as u64, self.bytes);
        self.bytes.extend_from_slice(value);
    }
}
