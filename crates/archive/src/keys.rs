//! Encryption in the format of age.

use std::io::{self, ErrorKind, Read, Write};

use age::x25519::Identity;
use age::{DecryptError, Decryptor, Encryptor};

use crate::error::ArchiveError;

/// The first key encrypts, and all decrypt.
pub(crate) struct Keys(Vec<Identity>);

impl Keys {
    /// Reads texts in the form of age's key files.
    pub(crate) fn parse(texts: &[String]) -> Result<Self, ArchiveError> {
        let invalid =
            || ArchiveError::invalid("key", "expected AGE-SECRET-KEY-1…, as age-keygen prints it");
        let mut keys = Vec::new();
        for text in texts {
            let lines = text.trim_start_matches('\u{feff}').split(['\n', '\r']).map(str::trim);
            let mut lines = lines.filter(|it| !it.is_empty() && !it.starts_with('#')).peekable();
            lines.peek().ok_or_else(invalid)?;
            for line in lines {
                keys.push(line.to_ascii_uppercase().parse().map_err(|_| invalid())?);
            }
        }
        Ok(Self(keys))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns a checksum of the public part of each key.
    pub(crate) fn ids(&self) -> Vec<u32> {
        self.0.iter().map(|key| crc32c::crc32c(key.to_public().to_string().as_bytes())).collect()
    }

    /// Writes what `fill` writes, in the clear if there is no key.
    pub(crate) fn encrypt(
        &self,
        fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
        writer: &mut dyn Write,
    ) -> io::Result<()> {
        let Some(recipient) = self.0.first().map(Identity::to_public) else { return fill(writer) };
        let encryptor = Encryptor::with_recipients([&recipient as _].into_iter());
        let mut writer = encryptor.map_err(io::Error::other)?.wrap_output(writer)?;
        fill(&mut writer)?;
        writer.finish().map(drop)
    }

    pub(crate) fn decrypt<'a>(
        &self,
        object: &str,
        reader: impl Read + 'a,
    ) -> Result<Box<dyn Read + 'a>, ArchiveError> {
        let keys = self.0.iter().map(|key| key as _);
        match Decryptor::new(reader).and_then(|it| it.decrypt(keys)) {
            Ok(reader) => Ok(Box::new(reader)),
            Err(DecryptError::NoMatchingKeys) => {
                Err(ArchiveError::WrongKey { object: object.to_owned() })
            }
            Err(DecryptError::Io(cause)) if cause.kind() != ErrorKind::UnexpectedEof => {
                Err(ArchiveError::store("read", object, cause))
            }
            Err(_) => Err(ArchiveError::damaged(object, "its header is not one of age")),
        }
    }
}
