//! A child process that runs one test of this program again, in another role, and is killed.
//!
//! The child reports its progress in lines on its standard output. Its standard input is an unused
//! pipe: it closes with the end of the parent, so that a waiting child does not outlive it.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{ChildStdout, Command, Stdio};
use std::thread;
use std::time::Duration;

/// A running child. It is killed and reaped when dropped.
pub(crate) struct Child {
    process: std::process::Child,
    lines: BufReader<ChildStdout>,
}

/// Conditions of a child; by default those of its parent.
#[derive(Default)]
pub(crate) struct Conditions {
    /// Shell commands that run first: `ulimit` and the like.
    limits: Option<String>,
    variables: Vec<(&'static str, String)>,
    is_quiet: bool,
}

impl Conditions {
    /// Runs `commands` in a shell that is then replaced by the child.
    pub(crate) fn limited(commands: impl Into<String>) -> Self {
        Self { limits: Some(commands.into()), ..Self::default() }
    }

    /// Returns conditions under which writes beyond this size of a file fail, in units of 512
    /// bytes.
    pub(crate) fn file_size_max(size: u64) -> Self {
        // The signal of this limit is ignored, so that the write fails instead.
        Self::limited(format!("trap '' XFSZ; ulimit -f {size}"))
    }

    /// Discards the error output, for a child that is expected to abort.
    pub(crate) fn quiet(self) -> Self {
        Self { is_quiet: true, ..self }
    }

    /// Adds a variable of the environment.
    pub(crate) fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.variables.push((name, value.into()));
        self
    }
}

impl Child {
    /// Runs the test `name` of this program with `plan`.
    pub(crate) fn start(name: &str, plan: &[(&str, String)], conditions: &Conditions) -> Self {
        let program = std::env::current_exe().expect("this program");
        let mut command = match &conditions.limits {
            None => Command::new(program),
            Some(limits) => {
                let mut command = Command::new("sh");
                command.arg("-c").arg(format!("{limits}; exec \"$0\" \"$@\"")).arg(program);
                command
            }
        };
        command.envs(conditions.variables.iter().map(|(name, value)| (name, value)));
        command.args(["--exact", name, "--nocapture", "--test-threads=1"]);
        for (key, value) in plan {
            command.env(variable(key), value);
        }
        command.env(variable(ROLE), name);
        if conditions.is_quiet {
            command.stderr(Stdio::null());
        }
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("this program can be run again");
        let lines = BufReader::new(process.stdout.take().expect("it is a pipe"));
        Self { process, lines }
    }

    /// Returns the next line of the child; `None` after its end.
    pub(crate) fn line(&mut self) -> Option<String> {
        let mut line = Vec::new();
        let size = self.lines.read_until(b'\n', &mut line).expect("a pipe can be read");
        // A line without an end was cut off by the kill.
        if size == 0 || line.pop() != Some(b'\n') {
            return None;
        }
        String::from_utf8(line).ok()
    }

    /// Kills the child with SIGKILL; its earlier output can still be read.
    pub(crate) fn kill(&mut self) {
        // This only fails if the child was already reaped.
        self.process.kill().expect("the child was not waited for");
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns whether this process is the child that runs the test `name`.
pub(crate) fn is_child(name: &str) -> bool {
    role().is_some_and(|role| role == name)
}

/// Returns the test for which this process is a child; `None` in the parent.
pub(crate) fn role() -> Option<String> {
    std::env::var(variable(ROLE)).ok()
}

/// Returns a value of the parent's plan for this child.
pub(crate) fn planned(key: &str) -> String {
    let value = std::env::var(variable(key));
    value.unwrap_or_else(|_| panic!("the parent plans {key}"))
}

/// Reports a line to the parent, in one write.
pub(crate) fn say(line: &str) {
    let mut line = line.to_owned();
    line.push('\n');
    // Without the parent there is nothing left to do.
    if std::io::stdout().lock().write_all(line.as_bytes()).is_err() {
        std::process::exit(1);
    }
}

/// Ends this child after a time limit, even if it hangs, so that the parent continues.
pub(crate) fn end_after(limit: Duration) {
    thread::spawn(move || {
        thread::sleep(limit);
        std::process::exit(1);
    });
}

/// Waits to be killed.
pub(crate) fn wait_for_the_end() -> ! {
    let _ = std::io::stdin().read(&mut [0]);
    std::process::exit(1);
}

fn variable(key: &str) -> String {
    format!("QUORATE_TEST_{key}")
}

const ROLE: &str = "CHILD";
