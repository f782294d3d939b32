//! Runs the program in a folder of its own.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use quorate::auth::{Access, PasswordHash, Permission};
use quorate::settings::Engine;
use quorate::{Config, Node, put};
use serde_json::Value;
use tempfile::TempDir;

pub(crate) const WORKS: &str = "the test's own step works";

pub(crate) struct Site(TempDir);

/// The engines of this build, the default first.
pub(crate) const ENGINES: &[Engine] = &[
    #[cfg(feature = "rocksdb")]
    Engine::RocksDb,
    Engine::Checkpoint,
];

impl Site {
    pub(crate) fn new() -> Self {
        let site = Self(TempDir::new().expect(WORKS));
        std::fs::create_dir(site.path("scratch")).expect(WORKS);
        site
    }

    /// Creates a site whose folder `data` is that of a stopped member, at revision 7.
    pub(crate) fn with_member(engine: Engine) -> Self {
        let site = Self::new();
        let node = Node::open(Config::new(site.path("data")).engine(engine)).expect(WORKS);
        node.put("/app/config/color", "red").wait().expect(WORKS);
        node.put("/app/config/color", "green").wait().expect(WORKS);
        node.put("/app/gone", "soon").wait().expect(WORKS);
        node.delete("/app/gone").wait().expect(WORKS);
        node.put(&b"\x00\xff\x1b[2J"[..], &b"\xfe\n"[..]).wait().expect(WORKS);
        let lease = quorate::api::LeaseGrantRequest { id: 0xabc, ttl: 900 };
        node.lease_grant_with(lease).wait().expect(WORKS);
        node.put_with(put("/locks/a", "held").lease(0xabc)).wait().expect(WORKS);
        let auth = node.auth();
        auth.add_user("app", Some(PasswordHash::with_cost("secret", 4).expect(WORKS)))
            .wait()
            .expect(WORKS);
        auth.add_role("reader").wait().expect(WORKS);
        auth.grant("reader", Permission::prefix("/app/", Access::Read)).wait().expect(WORKS);
        node.close().wait().expect(WORKS);
        site
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns a command whose arguments are the words of `line`.
    pub(crate) fn command(&self, program: impl AsRef<Path>, line: &str) -> Command {
        let mut command = Command::new(program.as_ref());
        command.args(line.split_whitespace()).current_dir(self.0.path());
        command.env("TMPDIR", self.path("scratch")).env("ETCDCTL_API", "3");
        command.env_remove("QUORATE_SECRET");
        command
    }

    pub(crate) fn quorate(&self, line: &str) -> Command {
        self.command(env!("CARGO_BIN_EXE_quorate"), line)
    }

    /// Returns the output of a command that must succeed.
    pub(crate) fn text(&self, line: &str) -> String {
        succeeded(line, &self.run(line))
    }

    pub(crate) fn json_lines(&self, line: &str) -> Vec<Value> {
        let text = self.text(&format!("--json {line}"));
        text.lines().map(|line| serde_json::from_str(line).expect("each line is JSON")).collect()
    }

    pub(crate) fn json(&self, line: &str) -> Value {
        self.json_lines(line).pop().expect("there is a result")
    }

    /// Checks that a command fails with this status, and says all of `words`.
    pub(crate) fn refuses(&self, line: &str, status: i32, words: &[&str]) {
        let output = self.run(line);
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(status), "{line}: {said}");
        assert_contains(&said, words);
    }

    fn run(&self, line: &str) -> Output {
        let output = self.quorate(line).output().expect(WORKS);
        let left = std::fs::read_dir(self.path("scratch")).expect(WORKS).count();
        assert_eq!(left, 0, "{line} leaves temporary files");
        output
    }
}

pub(crate) fn succeeded(line: &str, output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{line}: {text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

pub(crate) fn assert_contains(text: &str, words: &[&str]) {
    for word in words {
        assert!(text.contains(word), "{word:?} is missing in:\n{text}");
    }
}
