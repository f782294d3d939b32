//! TLS: interoperability with OpenSSL, which creates the certificates as the manual describes, and
//! connects as a client.

use std::env;
use std::fs;
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use quorate_transport::TlsFault;
use quorate_transport::tcp::{Security, Tls, TlsConfig};

use crate::tcp::{Member, wait_until};
use crate::tcp_hostile::{Hello, MESSAGE};
use crate::tls::{first, second};

/// A folder with certificates.
struct Folder(PathBuf);

impl Folder {
    /// Runs the commands of the manual for members on this machine; returns `None` without OpenSSL.
    fn new() -> Option<Self> {
        if Command::new("openssl").arg("version").output().is_err() {
            let is_required = env::var("QUORATE_REQUIRE_PEERS").is_ok_and(|value| value == "1");
            assert!(!is_required, "there is no openssl, and QUORATE_REQUIRE_PEERS is 1");
            let _ = writeln!(io::stderr(), "skipped: there is no openssl");
            return None;
        }
        let folder = env::temp_dir().join(format!("quorate-openssl-{}", std::process::id()));
        fs::create_dir_all(&folder).expect("there is room");
        let manual = include_str!("../../../../docs/security.md");
        let (_, commands) = manual.split_once("<!-- certificates -->\n```sh\n").expect("a mark");
        let (commands, _) = commands.split_once("```").expect("the commands end");
        let commands = (1..=3).fold(commands.to_owned(), |commands, member| {
            commands.replace(&format!("10.0.0.{member}"), "127.0.0.1")
        });
        let made = Command::new("sh").arg("-ec").arg(commands).current_dir(&folder).output();
        let made = made.expect("there is a shell");
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        Some(Self(folder))
    }

    fn security(&self, name: &str) -> Security {
        let file = |name: String| self.0.join(name).into();
        let config = TlsConfig {
            authorities: file("ca.pem".to_owned()),
            certificate: file(format!("{name}.pem")),
            key: file(format!("{name}.key")),
            revocations: Some(file("revoked.pem".to_owned())),
            ..TlsConfig::default()
        };
        Tls::new(config).into()
    }

    /// Starts OpenSSL, connects it to `member` and sends a handshake.
    fn call(&self, member: &Member, arguments: &[&str]) -> Caller {
        let mut caller = Command::new("openssl")
            .args(["s_client", "-quiet", "-tls1_3", "-verify_return_error", "-CAfile", "ca.pem"])
            .args(["-connect", &member.address()])
            .args(arguments)
            .current_dir(&self.0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("there is openssl");
        // The pipe stays open until the caller is dropped; closing it would end the connection.
        let said = caller.stdin.as_mut().expect("it is a pipe");
        said.write_all(&Hello::of(MESSAGE).encode()).expect("it reads");
        Caller(caller)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // A remaining folder does no harm.
        let _ = fs::remove_dir_all(&self.0);
    }
}

struct Caller(Child);

impl Caller {
    /// Returns the member's reply; empty if it refuses the caller.
    fn hear(&mut self) -> Vec<u8> {
        let mut response = Vec::new();
        let heard = self.0.stdout.as_mut().expect("it is a pipe");
        heard.take(12).read_to_end(&mut response).expect("a pipe can be read");
        response
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn openssl_connects_with_certificates_of_the_manual() {
    let Some(folder) = Folder::new() else { return };
    let member = second(folder.security("b"));
    let peer = first(folder.security("a"), &member);
    peer.send_until_arrived(&member, "with certificates of the manual");
    let response = folder.call(&member, &["-cert", "a.pem", "-key", "a.key"]).hear();
    assert_eq!(response[..8], *b"QRTA\0\x02\0\0", "the caller is welcome");
    for (fault, arguments) in [
        (TlsFault::NoCertificate, &[][..]),
        (TlsFault::Revoked, &["-cert", "c.pem", "-key", "c.key"]),
    ] {
        assert!(folder.call(&member, arguments).hear().is_empty(), "{fault:?}");
        wait_until("the count", || member.transport.stats().untrusted.contains_key(&fault));
    }
    peer.send_until_arrived(&member, "unharmed");
}
