//! One cluster, the commands that `etcdctl` runs there, and their output.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use super::names::{Names, readable, without_columns};
use crate::cluster::Cluster;

/// A cluster of members or of etcd; both kinds run the same commands one after the other.
pub(crate) struct Side {
    pub(crate) cluster: Cluster,
    etcdctl: PathBuf,
    /// Output format of `etcdctl`: `simple`, `json`, `fields` or `table`.
    pub(crate) format: &'static str,
    /// Whether `etcdctl` uses the v2 API, which has its own commands.
    pub(crate) is_second: bool,
    pub(crate) names: Names,
    pub(crate) transcript: Vec<CommandOutput>,
    started: u32,
}

/// The output of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CommandOutput {
    pub(crate) command: String,
    pub(crate) text: String,
}

/// The result of a command.
pub(crate) struct CommandResult {
    pub(crate) text: String,
    status: ExitStatus,
}

/// A running command.
pub(crate) struct ChildCommand {
    command: String,
    child: Child,
    output: PathBuf,
}

impl Side {
    /// Waits until the whole cluster serves.
    pub(crate) fn new(mut cluster: Cluster, etcdctl: PathBuf) -> Self {
        cluster.start_all();
        (0..cluster.members.len()).for_each(|slot| cluster.until_served(slot));
        let mut names = Names::default();
        for (slot, member) in cluster.members.iter().enumerate() {
            for (url, name) in [(&member.client_url, "client"), (&member.peer_url, "peer")] {
                let address = url.trim_start_matches("http://");
                names.text(address, &format!("<{name} {slot}>"));
            }
        }
        let format = "simple";
        let transcript = Vec::new();
        let is_second = false;
        let mut side = Self { cluster, etcdctl, format, is_second, names, transcript, started: 0 };
        side.learn();
        side
    }

    /// Reads the ids and the version of the members, once all have published their names.
    fn learn(&mut self) {
        let all = self.cluster.members.len();
        let members = self.until_prints("member list", |text| {
            text.lines().filter(|line| line.contains(", started, ")).count() == all
        });
        for line in members.lines() {
            let mut words = line.split(", ");
            let id = words.next().expect("an id");
            let name = words.nth(1).expect("a name");
            self.names.id(id, &format!("<{name}>"));
        }
        let status = self.quietly("endpoint status");
        let version = status.split(", ").nth(2).expect("a version");
        self.names.text(version, "<version>");
    }

    /// Repeats a command until its output is as expected.
    pub(crate) fn until_prints(&mut self, words: &str, is_good: impl Fn(&str) -> bool) -> String {
        let until = Instant::now() + TIMEOUT;
        loop {
            let text = self.quietly(words);
            if is_good(&text) {
                return text;
            }
            assert!(Instant::now() < until, "{words} still prints {text}");
            thread::sleep(POLL);
        }
    }

    /// Runs a command without comparing its output.
    pub(crate) fn quietly(&mut self, words: &str) -> String {
        self.start(words, "").ended().text
    }

    /// Runs a command to its end.
    pub(crate) fn run(&mut self, words: &str) -> String {
        self.run_with(words, "")
    }

    /// Runs a command with an input to its end.
    pub(crate) fn run_with(&mut self, words: &str, input: &str) -> String {
        let running = self.start(words, input);
        let command = running.command.clone();
        let ended = running.ended();
        self.note(&command, &ended);
        ended.text
    }

    /// Repeats a command until it succeeds: the members must have been connected for some time
    /// before the cluster can be changed.
    pub(crate) fn run_when_healthy(&mut self, words: &str) {
        let until = Instant::now() + TIMEOUT;
        loop {
            let ended = self.start(words, "").ended();
            // The v2 API has no error for it.
            let is_done = match self.is_second {
                true => ended.text.contains("Added member"),
                false => !ended.text.contains("unhealthy cluster"),
            };
            if Instant::now() > until || is_done {
                return self.note(words, &ended);
            }
            thread::sleep(Duration::from_millis(200));
        }
    }

    /// Runs a command that measures the cluster; only its verdicts are compared.
    pub(crate) fn judge(&mut self, words: &str) {
        let mut ended = self.start(words, "").ended();
        let lines = ended.text.split(['\n', '\r']);
        let judgements = lines.filter(|line| line.starts_with("PASS") || line.starts_with("FAIL"));
        let digit = |it: char| it.is_ascii_digit();
        let judgements = judgements.map(|line| line.split(digit).next().unwrap_or_default());
        ended.text = judgements.collect::<Vec<_>>().join("\n");
        self.note(words, &ended);
    }

    /// Runs commands one after the other.
    pub(crate) fn run_all(&mut self, commands: &str) {
        for words in commands.lines().map(str::trim).filter(|line| !line.is_empty()) {
            self.run(words);
        }
    }

    /// Runs a command that does not end by itself, until it has printed `last`.
    pub(crate) fn run_until(&mut self, words: &str, input: &str, last: &str) {
        let mut running = self.start(words, input);
        running.until(last);
        self.end(running);
    }

    /// Ends a command and records its output.
    pub(crate) fn end(&mut self, running: ChildCommand) {
        let command = running.command.clone();
        let ended = running.interrupted();
        self.note(&command, &ended);
    }

    /// Waits until the first member has this number of waiting watchers of the v2 store.
    pub(crate) fn until_watched(&self, count: u32) {
        let until = Instant::now() + TIMEOUT;
        let expected = format!("\"watchers\":{count}");
        while !self.cluster.page(0, "/v2/stats/store").is_some_and(|it| it.contains(&expected)) {
            assert!(Instant::now() < until, "there are no watchers");
            thread::sleep(POLL);
        }
    }

    fn note(&mut self, command: &str, CommandResult { text, status }: &CommandResult) {
        let is_for_people = ["simple", "table"].contains(&self.format);
        let mut text = self.names.plain(text, is_for_people);
        let measured = MEASURED_COLUMNS.iter().find(|(known, _)| command.starts_with(known));
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        if let Some((_, columns)) = measured.filter(|_| is_for_people) {
            lines = lines.iter().map(|line| without_columns(line, columns)).collect();
        }
        if self.cluster.members.len() > 1 {
            // The order of members depends on their ids.
            lines = vec![sorted_words(&lines.join("\n"))];
        }
        text = lines.join("\n");
        let command = self.names.plain(command, true);
        let command = format!("{} -w {}", command.trim_end(), self.format);
        self.transcript.push(CommandOutput { command, text: format!("{text}\n[{status}]\n") });
    }

    /// Starts a command. Words are separated by blanks; `''` is an empty one.
    pub(crate) fn start(&mut self, words: &str, input: &str) -> ChildCommand {
        self.started += 1;
        let folder = self.cluster.folder.path();
        let output = folder.join(format!("output-{}", self.started));
        let file = |path: &Path| File::create(path).expect("there is room");
        let scheme = if self.is_second { "" } else { "http://" };
        let urls = self.cluster.members.iter().map(|it| it.client_url.trim_start_matches(scheme));
        // All other commands use the first member, so that the responding member is known.
        let is_for_all =
            ["endpoint", "defrag", "move-leader"].iter().any(|it| words.starts_with(it));
        let urls: Vec<&str> = urls.take(if is_for_all { usize::MAX } else { 1 }).collect();
        let mut command = Command::new(&self.etcdctl);
        command.args(["--endpoints", &urls.join(",")]);
        if !self.is_second {
            command.args(["--write-out", self.format]);
        }
        command
            .args(words.split(' ').map(|word| word.trim_matches('\'')))
            .env_clear()
            .env("ETCDCTL_API", if self.is_second { "2" } else { "3" })
            .env("PATH", "/usr/bin:/bin")
            .current_dir(folder)
            .stdin(Stdio::piped())
            .stdout(file(&output))
            .stderr(file(&output.with_extension("errors")));
        let mut child = command.spawn().expect("the program runs");
        let mut pipe = child.stdin.take().expect("it was asked for");
        // A command that reads no input may have ended already.
        let _ = pipe.write_all(input.as_bytes());
        // Interactive commands end at the end of their input.
        child.stdin = words.split(' ').any(|word| word == "-i").then_some(pipe);
        ChildCommand { command: words.to_owned(), child, output }
    }
}

impl ChildCommand {
    /// Waits until the command has printed this.
    pub(crate) fn until(&mut self, text: &str) {
        let until = Instant::now() + TIMEOUT;
        while !readable(&self.text()).contains(text) {
            let ended = self.child.try_wait().expect("it is a child of this process");
            let is_over = ended.is_some() || Instant::now() > until;
            assert!(!is_over, "{}: no {text:?} in {}", self.command, self.text());
            thread::sleep(POLL);
        }
    }

    /// Waits until the command has printed the whole of the response that it has begun.
    ///
    /// `etcdctl` writes a response line by line, and a signal would cut it short. It has finished
    /// when all its threads sleep and its output stays the same.
    fn until_printed(&self) {
        let until = Instant::now() + TIMEOUT;
        let mut printed = self.text();
        let mut quiet_looks = 0;
        while quiet_looks < QUIET_LOOKS {
            assert!(Instant::now() < until, "{} goes on printing: {printed}", self.command);
            thread::sleep(POLL);
            let is_working = has_working_thread(self.child.id());
            let text = self.text();
            quiet_looks = if is_working || text != printed { 0 } else { quiet_looks + 1 };
            printed = text;
        }
    }

    /// Returns the output, errors last.
    pub(crate) fn text(&self) -> String {
        let read = |path: &Path| fs::read(path).expect("it was made before it began");
        let bytes = [read(&self.output), read(&self.output.with_extension("errors"))].concat();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Waits for the end; returns the output and the exit status.
    pub(crate) fn ended(mut self) -> CommandResult {
        let until = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.child.try_wait().expect("it is a child of this process") {
                return CommandResult { text: self.text(), status };
            }
            if Instant::now() > until {
                panic!("{} does not end; it printed {}", self.command, self.text());
            }
            thread::sleep(POLL);
        }
    }

    /// Ends a command that waits for a signal. SIGINT would be ignored if the tests run in the
    /// background of a shell.
    pub(crate) fn interrupted(self) -> CommandResult {
        self.until_printed();
        let id = self.child.id().to_string();
        let sent = Command::new("kill").args(["-TERM", &id]).status();
        assert!(sent.expect("there is a program `kill`").success());
        self.ended()
    }
}

impl Drop for ChildCommand {
    fn drop(&mut self) {
        // Both calls only fail if it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns whether a thread of a process runs, waits for a processor, or waits for the disk.
fn has_working_thread(process_id: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{process_id}/task")) else { return false };
    threads.flatten().any(|thread| {
        let status = fs::read_to_string(thread.path().join("status")).unwrap_or_default();
        status.contains("State:\tR") || status.contains("State:\tD")
    })
}

fn sorted_words(text: &str) -> String {
    let words = text.split(|it: char| it.is_whitespace() || ",\"{}[]|".contains(it));
    let mut words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    words.sort_unstable();
    words.join(" ")
}

/// Columns of lists and tables with sizes, times, and counters that differ between clusters.
const MEASURED_COLUMNS: [(&str, &[usize]); 2] =
    [("endpoint status", &[3, 6, 7, 8]), ("endpoint health", &[2])];

/// Longer than any step takes, even on a busy machine.
const TIMEOUT: Duration = Duration::from_mins(2);
const POLL: Duration = Duration::from_millis(4);
/// One look is not enough: work can move to a thread whose state has just been read.
const QUIET_LOOKS: u32 = 3;
