//! What stands for the keys without the feature `age`.

use std::io::{self, Read, Write};

use crate::error::ArchiveError;

pub(crate) struct Keys;

impl Keys {
    pub(crate) fn parse(texts: &[String]) -> Result<Self, ArchiveError> {
        let missing = || ArchiveError::invalid("key", "it needs Quorate's feature `age`");
        texts.is_empty().then_some(Self).ok_or_else(missing)
    }

    pub(crate) fn is_empty(&self) -> bool {
        true
    }

    pub(crate) fn ids(&self) -> Vec<u32> {
        Vec::new()
    }

    pub(crate) fn encrypt(
        &self,
        fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
        writer: &mut dyn Write,
    ) -> io::Result<()> {
        fill(writer)
    }

    pub(crate) fn decrypt<'a>(
        &self,
        object: &str,
        _reader: impl Read + 'a,
    ) -> Result<Box<dyn Read + 'a>, ArchiveError> {
        Err(ArchiveError::WrongKey { object: object.to_owned() })
    }
}
