//! Decodes JSON, and notices whether the type leaves a part of it out.
//!
//! The crate `serde_ignored` allocates the name of each field, which would slow down every get.

use std::cell::Cell;
use std::fmt;

use serde::de::value::StrDeserializer;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

/// How much of a stored value its type has read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::client::typed) enum FieldUse {
    Whole,
    /// The type reads a part in a way that cannot be watched, as a flattened struct and a tagged
    /// enum do. Only encoding it again shows what it has left out.
    Unsure,
    /// It has skipped a field.
    Partial,
}

pub(in crate::client::typed) fn decode<T: DeserializeOwned>(
    json: &[u8],
) -> serde_json::Result<(T, FieldUse)> {
    let found = Cell::new(FieldUse::Whole);
    let mut deserializer = serde_json::Deserializer::from_slice(json);
    let value = T::deserialize(Watched { inner: &mut deserializer, found: &found })?;
    deserializer.end()?;
    Ok((value, found.get()))
}

/// Any of the roles of `serde`. It passes each call on, and wraps the roles in its arguments.
struct Watched<'a, X> {
    inner: X,
    found: &'a Cell<FieldUse>,
}

impl<'a, X> Watched<'a, X> {
    fn wrap<Y>(&self, inner: Y) -> Watched<'a, Y> {
        Watched { inner, found: self.found }
    }
}

macro_rules! forward {
    ($($found:ident: $($method:ident($($name:ident: $argument:ty),*))*;)*) => {
        $($(fn $method<V>(self, $($name: $argument,)* visitor: V) -> Result<V::Value, Self::Error>
        where V: Visitor<'de> {
            self.found.set(self.found.get().max(FieldUse::$found));
            let visitor = self.wrap(visitor);
            self.inner.$method($($name,)* visitor)
        })*)*
    };
}

macro_rules! forward_scalars {
    ($($method:ident)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
            self.inner.$method(visitor)
        })*
    };
}

macro_rules! visit_scalars {
    ($($method:ident($($name:ident: $argument:ty)?))*) => {
        $(fn $method<E: Error>(self, $($name: $argument)?) -> Result<Self::Value, E> {
            self.inner.$method($($name)?)
        })*
    };
}

type PartName = &'static str;
type PartNames = &'static [&'static str];

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Watched<'_, D> {
    type Error = D::Error;

    forward_scalars! {
        deserialize_bool deserialize_char deserialize_f32 deserialize_f64 deserialize_identifier
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
        deserialize_str deserialize_string deserialize_bytes deserialize_byte_buf deserialize_unit
    }

    // A struct with a flattened part is read as a map, whose other values are read as anything.
    forward! {
        Whole: deserialize_option() deserialize_seq() deserialize_map()
            deserialize_tuple(length: usize)
            deserialize_unit_struct(name: PartName) deserialize_newtype_struct(name: PartName)
            deserialize_tuple_struct(name: PartName, length: usize)
            deserialize_struct(name: PartName, fields: PartNames);
        Unsure: deserialize_any();
        Partial: deserialize_ignored_any();
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: PartName,
        variants: PartNames,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let visitor = WatchedEnum { role: self.wrap(visitor), variants };
        self.inner.deserialize_enum(name, variants, visitor)
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Watched<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    // `serde_json` visits nothing else, unless it is asked for a scalar.
    visit_scalars! {
        visit_none() visit_unit() visit_bool(value: bool) visit_f64(value: f64)
        visit_i64(value: i64) visit_i128(value: i128) visit_u64(value: u64) visit_u128(value: u128)
        visit_str(value: &str) visit_borrowed_str(value: &'de str) visit_string(value: String)
    }

    fn visit_some<D: Deserializer<'de>>(self, part: D) -> Result<V::Value, D::Error> {
        let part = self.wrap(part);
        self.inner.visit_some(part)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, part: D) -> Result<V::Value, D::Error> {
        let part = self.wrap(part);
        self.inner.visit_newtype_struct(part)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<V::Value, A::Error> {
        let items = self.wrap(items);
        self.inner.visit_seq(items)
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<V::Value, A::Error> {
        let fields = self.wrap(fields);
        self.inner.visit_map(fields)
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Watched<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, part: D) -> Result<S::Value, D::Error> {
        let part = self.wrap(part);
        self.inner.deserialize(part)
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Watched<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error>
    where
        S: DeserializeSeed<'de>,
    {
        self.inner.next_element_seed(self.wrap(seed))
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Watched<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error>
    where
        S: DeserializeSeed<'de>,
    {
        self.inner.next_key_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.inner.next_value_seed(self.wrap(seed))
    }
}

/// The roles on the way to the name of a variant. An enum may read an unknown one as its
/// `#[serde(other)]`.
struct WatchedEnum<'a, X> {
    role: Watched<'a, X>,
    variants: PartNames,
}

impl<'de, V: Visitor<'de>> Visitor<'de> for WatchedEnum<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.role.expecting(f)
    }

    fn visit_enum<A: EnumAccess<'de>>(self, access: A) -> Result<V::Value, A::Error> {
        let access = WatchedEnum { role: self.role.wrap(access), variants: self.variants };
        self.role.inner.visit_enum(access)
    }
}

impl<'a, 'de, A: EnumAccess<'de>> EnumAccess<'de> for WatchedEnum<'a, A> {
    type Error = A::Error;
    type Variant = Watched<'a, A::Variant>;

    fn variant_seed<S>(self, seed: S) -> Result<(S::Value, Self::Variant), A::Error>
    where
        S: DeserializeSeed<'de>,
    {
        let seed = VariantName(WatchedEnum { role: self.role.wrap(seed), variants: self.variants });
        let (name, inner) = self.role.inner.variant_seed(seed)?;
        Ok((name, Watched { inner, found: self.role.found }))
    }
}

struct VariantName<'a, S>(WatchedEnum<'a, S>);

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for VariantName<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, name: D) -> Result<S::Value, D::Error> {
        name.deserialize_identifier(self)
    }
}

impl<'de, S: DeserializeSeed<'de>> Visitor<'de> for VariantName<'_, S> {
    type Value = S::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("variant identifier")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<S::Value, E> {
        let WatchedEnum { role, variants } = self.0;
        if !variants.contains(&name) {
            role.found.set(FieldUse::Partial);
        }
        role.inner.deserialize(StrDeserializer::new(name))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Watched<'_, A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        let seed = self.wrap(seed);
        self.inner.newtype_variant_seed(seed)
    }

    forward!(Whole: tuple_variant(length: usize) struct_variant(fields: PartNames););
}
