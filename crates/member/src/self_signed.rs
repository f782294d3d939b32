//! The certificate of `--auto-tls`.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use crate::urls::host_and_port;

/// A self-signed certificate in the data folder, at the place where etcd keeps it.
pub(crate) struct SelfSignedCert {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
    folder: PathBuf,
    hosts: Vec<String>,
}

impl SelfSignedCert {
    /// Describes a certificate for the hosts of `urls`.
    pub(crate) fn new(data: &Path, urls: &[String]) -> Self {
        let folder = data.join("fixtures/client");
        let hosts = urls.iter().filter_map(|url| host_and_port(url).ok()?.rsplit_once(':'));
        let hosts = hosts.map(|(host, _)| host.trim_matches(['[', ']']).to_owned()).collect();
        Self { certificate: folder.join("cert.pem"), key: folder.join("key.pem"), folder, hosts }
    }

    /// Creates the files. Existing ones are kept, because clients may trust them.
    pub(crate) fn create(&self) -> io::Result<()> {
        if self.certificate.exists() && self.key.exists() {
            return Ok(());
        }
        let made =
            rcgen::generate_simple_self_signed(self.hosts.clone()).map_err(io::Error::other)?;
        fs::create_dir_all(&self.folder)?;
        write(&self.key, &made.signing_key.serialize_pem(), 0o600)?;
        write(&self.certificate, &made.cert.pem(), 0o644)?;
        File::open(&self.folder)?.sync_all()
    }
}

/// Writes a file that is complete or absent after a crash.
fn write(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::options().create(true).write(true).truncate(true).mode(mode).open(&new)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(new, path)
}
