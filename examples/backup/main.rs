//! Backup, restore and repair of data folders of stopped members. See `docs/operations.md`.
//!
//! ```text
//! cargo run --release --example backup -- save DATA FILE
//! ```
//!
//! A running member writes its own backups: `node.backup(file)`.

mod arguments;
mod files;
mod progress;

use std::error::Error;
use std::process::ExitCode;
use std::time::SystemTime;

use quorate::Config;
use quorate::backup::{self, BackupInfo, Restore};
use quorate::repair::{self, RepairError};
use quorate::security::{Security, Tls, TlsConfig};

use arguments::Request;

fn main() -> ExitCode {
    let request = match arguments::parse(std::env::args()) {
        Ok(request) => request,
        Err(text) => {
            eprintln!("{text} (see --help)");
            return ExitCode::from(2);
        }
    };
    match carry_out(request) {
        Ok(is_good) => ExitCode::from(u8::from(!is_good)),
        Err(failure) => {
            let mut text = failure.to_string();
            let mut cause = failure.source();
            while let Some(error) = cause {
                text += &format!(": {error}");
                cause = error.source();
            }
            eprintln!("{text}");
            ExitCode::FAILURE
        }
    }
}

/// Executes a request; returns whether the checked data is good.
fn carry_out(request: Request) -> Result<bool, Box<dyn Error>> {
    match request {
        Request::Help => println!("{}", arguments::HELP.trim_end()),
        Request::Save { data, file } => {
            let info = files::write_new(&file, |writer| {
                progress::writing(|options| backup::save(&*data, writer, options))
            })?;
            println!("{} contains {}", file.display(), describe(&info));
        }
        Request::Verify { file } => {
            let info = backup::verify(progress::reading(&file)?)?;
            println!("{} is valid and contains {}", file.display(), describe(&info));
        }
        Request::Restore { file, data, name, cluster, bump_revision } => {
            // This opens no port: it only selects the transport, TCP with or without TLS.
            let security = Tls::new(TlsConfig::default()).into();
            let mut config = Config::new(&data).named(name).over_tcp(security);
            if let Some(cluster) = cluster {
                config = config.cluster(cluster);
            }
            let options = Restore { bump_revision };
            let info = backup::restore(progress::reading(&file)?, &config, &options)?;
            println!("{} has been created from {}", data.display(), describe(&info));
        }
        Request::Compare { folders } => {
            let found = repair::compare(folders);
            print!("{found}");
            return Ok(found.newest().is_some());
        }
        Request::ConvertEngine { data, engine } => {
            repair::convert_engine(&data, engine)?;
            println!("{} has the engine {engine}", data.display());
        }
        Request::ForceNewCluster { data, is_sure, asks_others } => {
            let plan = repair::force_new_cluster(&*data)?;
            print!("{plan}");
            if asks_others {
                // A member with TLS does not identify its cluster to this program, but shows that
                // it runs.
                let config = Config::new(&data).over_tcp(Security::Insecure);
                let running = plan.running_members(&config)?;
                if !running.is_empty() {
                    return Err(RepairError::OthersRun { running }.into());
                }
            }
            if !is_sure {
                println!("Nothing was changed. Use --yes to do it.");
                return Ok(true);
            }
            println!("Done: the new cluster is {}.", plan.carry_out()?);
        }
    }
    Ok(true)
}

fn describe(info: &BackupInfo) -> String {
    let BackupInfo { cluster_id, revision, size, .. } = info;
    let age = SystemTime::now().duration_since(info.made_at).unwrap_or_default();
    let minutes = age.as_secs() / 60;
    let age = match (minutes / 1440, minutes / 60 % 24, minutes % 60) {
        (0, 0, minutes) => format!("{minutes} min"),
        (0, hours, minutes) => format!("{hours} h {minutes} min"),
        (days, hours, _) => format!("{days} d {hours} h"),
    };
    format!("cluster {cluster_id} at revision {revision}, {size} bytes, made {age} ago")
}
