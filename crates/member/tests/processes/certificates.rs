//! Certificates for members, created as described in the manual.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::cluster::{Cluster, skip, text};

/// An authority, and the certificates that it has signed.
pub(crate) struct Authority(PathBuf);

impl Authority {
    /// Creates an authority that signs certificates for `days`; `None` without OpenSSL.
    pub(crate) fn new(cluster: &Cluster, name: &str, days: u32) -> Option<Self> {
        if Command::new("openssl").arg("version").output().is_err() {
            skip("there is no openssl; get it: `apt-get install openssl`");
            return None;
        }
        let folder = cluster.folder.path().join(name);
        fs::create_dir(&folder).expect("it is new");
        let manual = include_str!("../../../../docs/security.md");
        let (_, commands) = manual.split_once("<!-- certificates -->\n```sh\n").expect("a mark");
        let (commands, _) = commands.split_once("```").expect("the commands end");
        let commands = (1..=3).fold(commands.to_owned(), |commands, member| {
            commands.replace(&format!("10.0.0.{member}"), "127.0.0.1")
        });
        let commands = commands.replace("-days 365 ", &format!("-days {days} "));
        let made = Command::new("sh").arg("-ec").arg(commands).current_dir(&folder).output();
        let made = made.expect("there is a shell");
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        Some(Self(folder))
    }

    /// Writes certificates of this authority to the folders of the members.
    pub(crate) fn certify(&self, cluster: &Cluster) {
        for (member, name) in cluster.members.iter().zip(["a", "b", "c"]) {
            for part in ["pem", "key"] {
                let source = self.0.join(name).with_extension(part);
                let target = cluster.folder.path().join(&member.name).with_extension(part);
                fs::copy(source, target).expect("there is room");
            }
        }
    }
}

/// Makes all members trust these authorities.
pub(crate) fn trust(cluster: &Cluster, authorities: &[&Authority]) {
    let authorities: String = authorities.iter().map(|it| text(&it.0.join("ca.pem"))).collect();
    fs::write(cluster.folder.path().join("ca.pem"), authorities).expect("there is room");
}

/// Configures the paths of the certificates.
pub(crate) fn configure(cluster: &mut Cluster) {
    let folder = cluster.folder.path().to_owned();
    for member in &mut cluster.members {
        let file = |flag, name: &str| format!("--peer-{flag}-file={}", folder.join(name).display());
        member.flags = vec![
            file("cert", &format!("{}.pem", member.name)),
            file("key", &format!("{}.key", member.name)),
            file("trusted-ca", "ca.pem"),
        ];
    }
}
