//! A Postgres primary with two stand-bys, of which one must fsync each commit.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use quorate_benches::error::Outcome;
use quorate_benches::folder::data_folder;
use quorate_benches::process::cpu_time_of_family;
use tempfile::TempDir;

use crate::distance::Distance;
use crate::ports::free_port;
use crate::statements::{EXPIRY, SCHEMA, VARIABLES, cleanup};
use crate::stores::Load;
use crate::workloads::KEPT_FOR;

pub(crate) struct Postgres {
    programs: PathBuf,
    folder: TempDir,
    /// Where stand-bys and callers reach the primary.
    port: u16,
}

impl Postgres {
    pub(crate) fn start(distance: Distance) -> Outcome<Self> {
        let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let programs = versions.map(|it| it.path().join("bin")).max();
        let programs = programs.ok_or("install the package postgresql")?;
        let folder = data_folder(&std::env::temp_dir())?;
        // Postgres refuses to run as root.
        if fs::metadata(&folder)?.uid() == 0 {
            chown(&folder, Some(UNPRIVILEGED_USER), None)?;
        }
        let primary = free_port();
        let server = Self { programs, folder, port: distance.to(primary)? };
        server.run("initdb", &["-N", "-A", "trust", "-U", "postgres", "-D", SERVERS[0]])?;
        fs::write(server.folder.path().join(SERVERS[0]).join("postgresql.auto.conf"), SETTINGS)?;
        server.launch(SERVERS[0], primary)?;
        for name in &SERVERS[1..] {
            server.run("pg_basebackup", &["-c", "fast", "-R", "-D", name])?;
            server.launch(name, free_port())?;
        }
        server.run("psql", &["-X", "-c", SCHEMA])?;
        Ok(server)
    }

    /// Tries smaller pools of connections than there are callers.
    pub(crate) fn best_connections(&self, script: &str, load: Load) -> Outcome<u64> {
        let mut best = (0.0, load.callers);
        for callers in [8, 16, 32, 64].into_iter().filter(|it| *it <= load.callers) {
            let trial = Load { callers, time: TRIAL_TIME, kept_for: KEPT_FOR, ..load };
            let rate = self.rate(script, trial)?;
            if rate > best.0 {
                best = (rate, callers);
            }
            self.run("psql", &["-X", "-c", "truncate orders, once, shipping, jobs"])?;
        }
        Ok(best.1)
    }

    /// Gives idempotency keys their time of creation, if they expire during the load.
    pub(crate) fn prepare_expiry(&self, load: Load) -> Outcome {
        if load.kept_for < KEPT_FOR {
            self.run("psql", &["-X", "-c", EXPIRY])?;
        }
        Ok(())
    }

    /// Returns the calls a second. One more connection deletes idempotency keys that have expired.
    pub(crate) fn rate(&self, script: &str, load: Load) -> Outcome<f64> {
        if load.kept_for >= KEPT_FOR {
            return self.rate_of_calls(script, load);
        }
        fs::write(self.folder.path().join("cleanup"), cleanup(load.kept_for))?;
        let seconds = load.time.as_secs().to_string();
        let clean = || self.run("pgbench", &["-n", "-f", "cleanup", "-T", &seconds]);
        std::thread::scope(|scope| {
            let cleaner = scope.spawn(|| clean().map_err(|error| error.to_string()));
            let rate = self.rate_of_calls(script, load);
            cleaner.join().map_err(|_| "the cleanup has panicked")??;
            rate
        })
    }

    /// Returns the processor time of each server so far.
    pub(crate) fn used(&self) -> Option<[Duration; 3]> {
        let [primary, first, second] = SERVERS.map(|name| {
            let lock = fs::read_to_string(self.folder.path().join(name).join("postmaster.pid"));
            cpu_time_of_family(lock.ok()?.lines().next()?.parse().ok()?)
        });
        Some([primary?, first?, second?])
    }

    fn rate_of_calls(&self, script: &str, load: Load) -> Outcome<f64> {
        let Load { workload, callers, time, .. } = load;
        fs::write(self.folder.path().join("script"), [VARIABLES, script].concat())?;
        let options = format!(
            "-n -M prepared -f script -c {callers} -j {} -T {} -D n={}",
            callers.min(2),
            time.as_secs(),
            workload.key_count()
        );
        let report = self.run("pgbench", &Vec::from_iter(options.split(' ')))?;
        let rate = report.lines().find_map(|line| line.strip_prefix("tps = ")?.split(' ').next());
        Ok(rate.ok_or_else(|| format!("pgbench reports no rate: {report}"))?.parse()?)
    }

    fn launch(&self, name: &str, port: u16) -> Outcome {
        let log = format!("{name}.log");
        self.run("pg_ctl", &["-D", name, "-l", &log, "-o", &format!("-p {port}"), "start"])
            .map(drop)
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Outcome<String> {
        let mut command = Command::new(self.programs.join(program));
        command.args(arguments).current_dir(&self.folder).uid(fs::metadata(&self.folder)?.uid());
        command.env_clear().env("PGHOST", "127.0.0.1").env("PGUSER", "postgres");
        let output = command.env("PGPORT", self.port.to_string()).output()?;
        if !output.status.success() {
            return Err(format!("{program}: {}", String::from_utf8_lossy(&output.stderr)).into());
        }
        Ok(String::from_utf8(output.stdout)?)
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        for name in SERVERS {
            let _may_not_run = self.run("pg_ctl", &["-D", name, "-m", "immediate", "stop"]);
        }
    }
}

const SERVERS: [&str; 3] = ["primary", "first", "second"];
const SETTINGS: &str = "
    listen_addresses = '127.0.0.1'
    unix_socket_directories = ''
    shared_buffers = 512MB
    synchronous_standby_names = 'ANY 1 (*)'
";
const UNPRIVILEGED_USER: u32 = 65_534;
const TRIAL_TIME: Duration = Duration::from_secs(2);
