//! Certificates and keys in files or texts.

use std::path::PathBuf;
use std::{fmt, fs};

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The source of PEM data.
#[derive(Clone, PartialEq, Eq)]
pub enum Pem {
    /// A file, which is read again when it has changed.
    File(PathBuf),
    /// The data itself.
    Text(Vec<u8>),
}

/// The contents that some sources had at one time.
#[derive(Clone, PartialEq, Eq)]
pub struct PemTexts(Vec<(Pem, Vec<u8>)>);

/// Why a source cannot be used. It contains nothing of its content.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsFileError {
    /// The source.
    pub what: String,
    /// What is wrong with it.
    pub detail: String,
}

impl PemTexts {
    /// Reads the sources.
    ///
    /// # Errors
    ///
    /// If a file cannot be read.
    pub fn read(sources: &[Pem]) -> Result<Self, TlsFileError> {
        let read = |source: &Pem| match source {
            Pem::File(path) => fs::read(path).map_err(|error| TlsFileError::new(source, error)),
            Pem::Text(text) => Ok(text.clone()),
        };
        sources.iter().map(|it| Ok((it.clone(), read(it)?))).collect::<Result<_, _>>().map(Self)
    }

    /// Returns these contents, with some of them read again.
    pub(super) fn with_present(&self, sources: &[Pem]) -> Result<Self, TlsFileError> {
        let present = Self::read(sources)?;
        let choose = |former: &(Pem, Vec<u8>)| {
            present.0.iter().find(|it| it.0 == former.0).unwrap_or(former).clone()
        };
        Ok(Self(self.0.iter().map(choose).collect()))
    }

    /// Returns the content of a source; nothing if it was not among those that were read.
    pub fn text(&self, source: &Pem) -> &[u8] {
        self.0.iter().find(|(known, _)| known == source).map_or(&[], |(_, text)| text)
    }

    /// Decodes a certificate and its intermediate ones.
    ///
    /// # Errors
    ///
    /// If there is none, or one is damaged.
    pub fn chain(&self, source: &Pem) -> Result<Vec<CertificateDer<'static>>, TlsFileError> {
        // The errors of the parser quote lines, which may be those of a key.
        match CertificateDer::pem_slice_iter(self.text(source)).collect::<Result<Vec<_>, _>>() {
            Ok(chain) if !chain.is_empty() => Ok(chain),
            Ok(_) => Err(TlsFileError::new(source, "it contains no certificate")),
            Err(_) => Err(TlsFileError::new(source, "its PEM is damaged or incomplete")),
        }
    }

    /// Decodes a private key.
    ///
    /// # Errors
    ///
    /// If there is none.
    pub fn key(&self, source: &Pem) -> Result<PrivateKeyDer<'static>, TlsFileError> {
        let missing =
            |_| TlsFileError::new(source, "it contains no unencrypted private key in PEM");
        PrivateKeyDer::from_pem_slice(self.text(source)).map_err(missing)
    }
}

impl fmt::Debug for PemTexts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(source, _)| source)).finish()
    }
}

impl TlsFileError {
    /// Creates the error.
    pub fn new(what: impl fmt::Display, detail: impl fmt::Display) -> Self {
        Self { what: what.to_string(), detail: detail.to_string() }
    }
}

impl fmt::Display for TlsFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.what, self.detail)
    }
}

impl std::error::Error for TlsFileError {}

impl Default for Pem {
    fn default() -> Self {
        Self::Text(Vec::new())
    }
}

impl<P: Into<PathBuf>> From<P> for Pem {
    fn from(path: P) -> Self {
        Self::File(path.into())
    }
}

impl fmt::Display for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) if is_content(&path.to_string_lossy()) => {
                f.write_str("a PEM text in place of a file name (see `Pem::Text`)")
            }
            Self::File(path) => write!(f, "{}", path.display()),
            // The text may be a private key.
            Self::Text(text) => write!(f, "a text of {} bytes", text.len()),
        }
    }
}

/// Returns whether a file name looks like PEM, like PEM in base64, or like the lines within it.
fn is_content(name: &str) -> bool {
    name.contains("-----BEGIN") || name.starts_with("LS0tLS1") || name.trim_end().contains('\n')
}

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_is_taken_for_a_file_name_is_not_printed() {
        for pem in ["-----BEGIN secret", "LS0tLS1secret", "MIIE\nsecret"].map(Pem::from) {
            let text =
                format!("{pem:?}: {}", PemTexts::read(std::slice::from_ref(&pem)).unwrap_err());
            assert!(text.contains("Pem::Text") && !text.contains("secret"), "{text}");
        }
    }
}
