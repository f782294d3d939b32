//! Finds the parts of a value that JSON writes as `null`, although they are something.

use std::cell::Cell;

use serde::ser::{self, Serialize, Serializer};
use serde_json::Error;

/// The parts that would not be read back.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct JsonLosses {
    /// NaN and infinite numbers.
    pub(super) number_count: u64,
    /// `Some(None)`, `Some(())` and the like, which look like `None`.
    pub(super) option_count: u64,
}

impl JsonLosses {
    pub(super) fn of(value: &impl Serialize) -> Result<Self, Error> {
        let found = Cell::default();
        value.serialize(LossCounter { found: &found, is_in_some: false })?;
        Ok(found.get())
    }
}

/// A serializer that writes nothing.
#[derive(Clone, Copy)]
struct LossCounter<'a> {
    found: &'a Cell<JsonLosses>,
    /// Whether JSON would have only this part for a `Some`.
    is_in_some: bool,
}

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
            part.serialize(LossCounter { found: self.found, is_in_some: false })
        })*
    };
}

macro_rules! check_parts {
    ($($kind:ident { $($methods:tt)* })*) => {
        $(impl ser::$kind for LossCounter<'_> {
            type Ok = ();
            type Error = Error;
            check!(&mut Self, $($methods)*);
            accept!(end());
        })*
    };
}

type PartName = &'static str;

impl Serializer for LossCounter<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_f32(self, number: f32) -> Result<(), Error> {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Result<(), Error> {
        let mut found = self.found.get();
        found.number_count += u64::from(!number.is_finite());
        self.found.set(found);
        Ok(())
    }

    fn serialize_unit(self) -> Result<(), Error> {
        let mut found = self.found.get();
        found.option_count += u64::from(self.is_in_some);
        self.found.set(found);
        Ok(())
    }

    fn serialize_none(self) -> Result<(), Error> {
        self.serialize_unit()
    }

    fn serialize_unit_struct(self, _: PartName) -> Result<(), Error> {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, part: &T) -> Result<(), Error> {
        part.serialize(Self { is_in_some: true, ..self })
    }

    fn serialize_newtype_struct<T>(self, _: PartName, part: &T) -> Result<(), Error>
    where
        T: Serialize + ?Sized,
    {
        part.serialize(self)
    }

    accept! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
        serialize_i128(i128) serialize_u128(u128) serialize_bool(bool) serialize_char(char)
        serialize_str(&str) serialize_bytes(&[u8])
        serialize_unit_variant(PartName, u32, PartName)
    }

    check!(Self, serialize_newtype_variant(PartName, u32, PartName));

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
