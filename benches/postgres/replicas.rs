//! Three replicas, each in a process of its own.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use quorate_benches::error::Outcome;
use quorate_benches::folder::data_folder;
use quorate_benches::process::cpu_time;
use quorate_types::SplitMix64;
use tempfile::TempDir;

use crate::distance::Distance;
use crate::ports::free_port;
use crate::replica::{FLAG, ReplicaRequest};
use crate::stores::Load;

pub(crate) struct ReplicaSet {
    /// The one that led at the start comes first.
    processes: Vec<ReplicaProcess>,
    seeds: SplitMix64,
    _folder: TempDir,
}

struct ReplicaProcess {
    child: Child,
    responses: BufReader<ChildStdout>,
}

impl ReplicaSet {
    pub(crate) fn start(program: &Path, distance: Distance) -> Outcome<Self> {
        let folder = data_folder(&std::env::temp_dir())?;
        let ports = [free_port(), free_port(), free_port()];
        let address = |port: u16| format!("127.0.0.1:{port}");
        let outer = ports.iter().map(|port| distance.to(*port).map(address));
        let outer: Vec<String> = outer.collect::<Result<_, _>>()?;
        let mut processes = Vec::new();
        for (port, at) in ports.into_iter().zip(&outer) {
            let mut command = Command::new(program);
            command.arg(FLAG).arg(folder.path().join(port.to_string()));
            command.arg(address(port)).arg(at).args(&outer);
            let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
            let responses = BufReader::new(child.stdout.take().expect("it is piped"));
            processes.push(ReplicaProcess { child, responses });
        }
        for position in 0..processes.len() {
            processes[position].ask(&ReplicaRequest::Leads)?;
            if processes[position].response()? == 1 {
                processes.swap(0, position);
            }
        }
        Ok(Self { processes, seeds: SplitMix64::new(1), _folder: folder })
    }

    /// Spreads the callers over the replicas. Returns the number of their calls.
    pub(crate) fn call(&mut self, load: Load) -> Outcome<u32> {
        let Load { workload, callers, time, kept_for } = load;
        for (first, process) in (0..).zip(&mut self.processes) {
            let seeds = (first..callers).step_by(3).map(|_| self.seeds.draw()).collect();
            process.ask(&ReplicaRequest::Call { workload, seeds, time, kept_for })?;
        }
        self.processes.iter_mut().map(ReplicaProcess::response).sum()
    }

    /// Returns the processor time of each replica so far.
    pub(crate) fn used(&self) -> Option<[Duration; 3]> {
        let used = |position: usize| cpu_time(Some(self.processes[position].child.id()));
        Some([used(0)?, used(1)?, used(2)?])
    }
}

impl ReplicaProcess {
    fn ask(&mut self, request: &ReplicaRequest) -> Outcome {
        let input = self.child.stdin.as_mut().expect("it is piped");
        Ok(writeln!(input, "{}", serde_json::to_string(request)?)?)
    }

    fn response(&mut self) -> Outcome<u32> {
        let mut line = String::new();
        self.responses.read_line(&mut line)?;
        Ok(line.trim().parse().map_err(|_| "a replica has ended; its error is above")?)
    }
}

impl Drop for ReplicaProcess {
    fn drop(&mut self) {
        let _has_ended = self.child.kill();
        let _status = self.child.wait();
    }
}
