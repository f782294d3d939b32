//! Finds the numbers in a value that JSON lacks.

use serde::ser::{self, Error as _, Serialize, Serializer};
use serde_json::Error;

/// A serializer that writes nothing, and fails at NaN and at infinite numbers.
pub(super) struct FiniteCheck;

macro_rules! accept {
    ($($method:ident($($argument:ty),*))*) => {
        $(fn $method(self, $(_: $argument),*) -> Result<(), Error> { Ok(()) })*
    };
}

macro_rules! enter {
    ($($kind:ident: $method:ident($($argument:ty),*))*) => {
        $(type $kind = Self;
        fn $method(self, $(_: $argument),*) -> Result<Self, Error> { Ok(self) })*
    };
}

macro_rules! check {
    ($own:ty, $($method:ident($($argument:ty),*))*) => {
        $(fn $method<T>(self: $own, $(_: $argument,)* part: &T) -> Result<(), Error>
        where T: Serialize + ?Sized {
            part.serialize(Self)
        })*
    };
}

macro_rules! check_parts {
    ($($kind:ident { $($methods:tt)* })*) => {
        $(impl ser::$kind for FiniteCheck {
            type Ok = ();
            type Error = Error;
            check!(&mut Self, $($methods)*);
            accept!(end());
        })*
    };
}

type PartName = &'static str;

impl Serializer for FiniteCheck {
    type Ok = ();
    type Error = Error;

    fn serialize_f32(self, number: f32) -> Result<(), Error> {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Result<(), Error> {
        number
            .is_finite()
            .then_some(())
            .ok_or_else(|| Error::custom(format!("JSON has no number {number}")))
    }

    accept! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
        serialize_i128(i128) serialize_u128(u128) serialize_bool(bool) serialize_char(char)
        serialize_str(&str) serialize_bytes(&[u8]) serialize_none() serialize_unit()
        serialize_unit_struct(PartName) serialize_unit_variant(PartName, u32, PartName)
    }

    check! {
        Self, serialize_some() serialize_newtype_struct(PartName)
        serialize_newtype_variant(PartName, u32, PartName)
    }

    enter! {
        SerializeSeq: serialize_seq(Option<usize>)
        SerializeTuple: serialize_tuple(usize)
        SerializeTupleStruct: serialize_tuple_struct(PartName, usize)
        SerializeTupleVariant: serialize_tuple_variant(PartName, u32, PartName, usize)
        SerializeMap: serialize_map(Option<usize>)
        SerializeStruct: serialize_struct(PartName, usize)
        SerializeStructVariant: serialize_struct_variant(PartName, u32, PartName, usize)
    }
}

check_parts! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key() serialize_value() }
    SerializeStruct { serialize_field(PartName) }
    SerializeStructVariant { serialize_field(PartName) }
}
