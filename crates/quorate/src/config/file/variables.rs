//! Reads the keys of a file from variables: `limits.txn_ops_max` is `QUORATE_LIMITS_TXN_OPS_MAX`.
//!
//! A name does not show where a table ends, and others set variables with the same start. So a key
//! counts as present if any variable could belong to it. Where that turns out to be wrong, the key
//! is noted as absent, and the reading begins again.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Error as _, IntoDeserializer, Visitor};

use crate::error::OpenError;

/// The variables whose names begin with `QUORATE_`.
pub(crate) struct Variables {
    values: BTreeMap<String, OsString>,
    progress: RefCell<ReadingProgress>,
}

#[derive(Default)]
struct ReadingProgress {
    used: BTreeSet<String>,
    absent: BTreeSet<String>,
    /// The variable that an error is about.
    last: String,
}

/// A key or a table.
struct VariableReader<'a> {
    all: &'a Variables,
    name: String,
}

/// One of several choices, such as the table `tls` of `security`.
struct VariantReader<'a> {
    name: &'static str,
    reader: VariableReader<'a>,
}

#[derive(Debug, thiserror::Error)]
enum VariableFault {
    #[error("missing field `{0}`")]
    Missing(&'static str),
    #[error("{0}")]
    Other(String),
}

impl Variables {
    pub(crate) fn new(all: impl IntoIterator<Item = (OsString, OsString)>) -> Self {
        let named = all.into_iter().filter_map(|(name, it)| Some((name.into_string().ok()?, it)));
        let own = named.filter(|(name, _)| name.starts_with(&name_of("")));
        let mut values = BTreeMap::from_iter(own);
        // A platform sets these to an empty text if it has no value for them.
        let may_be_empty = ["zone", "accepted_secret"].map(name_of);
        values.retain(|name, value| !(value.is_empty() && may_be_empty.contains(name)));
        Self { values, progress: RefCell::default() }
    }

    /// Reads a file from the variables. Also returns the names of those that it has used.
    pub(crate) fn read<T: DeserializeOwned>(&self) -> Result<(T, BTreeSet<String>), OpenError> {
        loop {
            let absent_count = self.progress.borrow().absent.len();
            let result = T::deserialize(VariableReader { all: self, name: ROOT.to_owned() });
            let ReadingProgress { used, absent, last } = &*self.progress.borrow();
            match result {
                Ok(read) => return Ok((read, used.clone())),
                Err(_) if absent.len() > absent_count => {}
                Err(fault) => {
                    return Err(OpenError::Variable {
                        name: last.clone(),
                        reason: fault.to_string(),
                    });
                }
            }
        }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.values.keys()
    }
}

/// Returns the variable of a key.
pub(crate) fn name_of(key: &str) -> String {
    format!("{ROOT}_{}", key.replace('.', "_").to_uppercase())
}

impl<'a> VariableReader<'a> {
    /// Returns the readers of those parts that may be present.
    fn parts(&self, parts: &'static [&'static str]) -> Vec<(&'static str, Self)> {
        let part = |part: &'static str| {
            let name = format!("{}_{}", self.name, part.to_uppercase());
            let is_of_part = |other: &String| {
                other.strip_prefix(&name).is_some_and(|it| it.is_empty() || it.starts_with('_'))
            };
            let is_present = self.all.names().any(is_of_part)
                && !self.all.progress.borrow().absent.contains(&name);
            is_present.then_some((part, Self { all: self.all, name }))
        };
        parts.iter().copied().filter_map(part).collect()
    }

    fn absent(&self) -> VariableFault {
        self.all.progress.borrow_mut().absent.insert(self.name.clone());
        VariableFault::custom(UNSET)
    }

    fn blame(&self, name: &str) {
        self.all.progress.borrow_mut().last = name.to_owned();
    }

    fn text(&self) -> Result<&'a str, VariableFault> {
        let value = self.all.values.get(&self.name).ok_or_else(|| self.absent())?;
        self.blame(&self.name);
        self.all.progress.borrow_mut().used.insert(self.name.clone());
        let text = value.to_str().ok_or_else(|| VariableFault::custom("it is not UTF-8"))?;
        // The others may have the same secret with its line end.
        let text = if self.name.contains("SECRET") { text } else { text.trim() };
        // An empty former name stands for replicas without a name.
        if text.trim().is_empty() && self.name != name_of("replicas.former_name") {
            return Err(VariableFault::custom(EMPTY));
        }
        Ok(text)
    }

    fn items(&self) -> Result<impl Iterator<Item = &'a str> + use<'a>, VariableFault> {
        Ok(self.text()?.split([',', ' ', '\n']).map(str::trim).filter(|item| !item.is_empty()))
    }
}

impl<'de> de::Deserializer<'de> for VariableReader<'_> {
    type Error = VariableFault;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, VariableFault> {
        let text = self.text()?;
        match (text.parse(), text.parse()) {
            (Ok(number), _) => visitor.visit_u64(number),
            (_, Ok(number)) => visitor.visit_i64(number),
            _ => visitor.visit_str(text),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, VariableFault> {
        match &*self.text()?.to_lowercase() {
            "true" | "1" => visitor.visit_bool(true),
            "false" | "0" => visitor.visit_bool(false),
            other => Err(VariableFault::custom(format!("it is {other:?}, expected true or false"))),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, VariableFault> {
        visitor.visit_str(self.text()?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, VariableFault> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, VariableFault> {
        visitor.visit_some(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, VariableFault> {
        visitor.visit_seq(SeqDeserializer::new(self.items()?))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, VariableFault> {
        let pairs: Option<Vec<_>> = self.items()?.map(|item| item.split_once('=')).collect();
        let pairs = pairs.ok_or_else(|| VariableFault::custom("expected NAME=VALUE,…"))?;
        visitor.visit_map(MapDeserializer::new(pairs.into_iter()))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, VariableFault> {
        // Ignoring it could leave the replicas without their archive.
        if self.all.values.contains_key(&self.name) {
            self.blame(&self.name);
            let example = format!("{}_{}", self.name, fields[0].to_uppercase());
            return Err(VariableFault::custom(format!("it is a table; set {example} or others")));
        }
        let parts = self.parts(fields);
        if parts.is_empty() && self.name != ROOT {
            return Err(self.absent());
        }
        visitor.visit_map(MapDeserializer::new(parts.into_iter())).map_err(|fault| match fault {
            VariableFault::Missing(field) => {
                self.blame(&format!("{}_{}", self.name, field.to_uppercase()));
                VariableFault::custom(format!("{UNSET}, but others of {}_* are", self.name))
            }
            other => other,
        })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, VariableFault> {
        let mut parts = self.parts(variants);
        if parts.is_empty() {
            return visitor.visit_enum(self.text()?.to_lowercase().into_deserializer());
        }
        let others = parts[1..].iter().map(|(_, other)| &other.name).chain([&self.name]);
        let other = others.into_iter().find(|name| self.all.values.contains_key(*name)).cloned();
        let first = parts[0].1.name.clone();
        let (name, reader) = parts.swap_remove(0);
        let value = visitor.visit_enum(VariantReader { name, reader })?;
        let Some(other) = other else { return Ok(value) };
        self.blame(&other);
        Err(VariableFault::custom(format!("it excludes {first}")))
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char bytes byte_buf unit unit_struct newtype_struct
        tuple tuple_struct identifier ignored_any
    }
}

impl<'de, 'a> de::EnumAccess<'de> for VariantReader<'a> {
    type Error = VariableFault;
    type Variant = VariableReader<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), VariableFault> {
        Ok((seed.deserialize(self.name.into_deserializer())?, self.reader))
    }
}

impl<'de> de::VariantAccess<'de> for VariableReader<'_> {
    type Error = VariableFault;

    fn unit_variant(self) -> Result<(), VariableFault> {
        Err(self.absent())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<S::Value, VariableFault> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(
        self,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, VariableFault> {
        de::Deserializer::deserialize_seq(self, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, VariableFault> {
        de::Deserializer::deserialize_struct(self, "", fields, visitor)
    }
}

impl IntoDeserializer<'_, VariableFault> for VariableReader<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl de::Error for VariableFault {
    fn custom<T: std::fmt::Display>(message: T) -> Self {
        Self::Other(message.to_string())
    }

    fn missing_field(field: &'static str) -> Self {
        Self::Missing(field)
    }
}

pub(super) const EMPTY: &str = "it is empty; give it a value, or remove it";
pub(super) const UNSET: &str = "it is not set";
const ROOT: &str = "QUORATE";
