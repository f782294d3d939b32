//! A program that has TLS of its own, beside a replica, a worker and a gateway.
//!
//! Usage: `host FOLDER INDEX COUNT`. So many processes find each other through files in the folder.
//! Each one calls all of them, and ends when the others have done so, too.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, thread};

use quorate::{ClientCredentials, Config, Connector, RemoteClients, Replica, Replicas, Security};
use quorate_gateway::Gateway;
use rustls::crypto::CryptoProvider;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const MEMBER_SECRET: &str = "5f1c9e07b3a84d26c0e7f95a1b3d8642";
const CLIENT_SECRET: &str = "4f9c2f9e6d0e4c399a5b0f0a86d0f6c7";
const TIMEOUT: Duration = Duration::from_secs(100);

fn main() -> Outcome {
    let [_, folder, index, count] = &env::args().collect::<Vec<String>>()[..] else {
        return Err("usage: host FOLDER INDEX COUNT".into());
    };
    let folder = Path::new(folder);
    let count: usize = count.parse()?;
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let addresses = meet(&folder.join("address"), index, count, &address)?;
    let start = || {
        let config = Config::new(folder.join(index)).named(format!("host-{index}")).at(&address);
        let config = config.over_tcp(Security::shared_secret(MEMBER_SECRET));
        let config = config.remote_clients(RemoteClients::secret(CLIENT_SECRET));
        Replica::start(config.request_timeout(TIMEOUT), Replicas::list(&addresses).voters(count))
    };
    let connect = |address: &str| {
        let credentials = ClientCredentials::secret(CLIENT_SECRET);
        Connector::new([address], credentials).timeout(TIMEOUT).connect().wait()
    };

    let brings_provider = env::var_os("BRINGS_PROVIDER").is_some();
    if brings_provider {
        for refusal in [format!("{:?}", start().err()), format!("{:?}", connect(&address).err())] {
            assert!(refusal.contains("install_default"), "{refusal}");
        }
        use_own_tls();
    }
    let replica = start()?;
    replica.on_ready().wait()?;
    for address in &addresses {
        connect(address)?.add("calls", 1).wait()?;
    }
    call_gateway(&replica)?;
    assert_eq!(CryptoProvider::get_default().is_some(), brings_provider);
    use_own_tls();

    meet(&folder.join("called"), index, count, "yes")?;
    assert_eq!(usize::try_from(replica.client().add("calls", 0).wait()?)?, count * count);
    meet(&folder.join("done"), index, count, "yes")?;
    replica.kill();
    Ok(())
}

/// Installs the provider that the features of rustls select. It panics unless that is exactly one.
#[expect(deprecated, reason = "many libraries call it")]
fn use_own_tls() {
    rustls::ClientConfig::builder();
}

fn call_gateway(replica: &Replica) -> Outcome {
    let operator = replica.operator().ok_or("the replica has no member")?;
    let gateway = Gateway::builder_for(operator).listen("http://127.0.0.1:0").serve()?;
    let mut stream = TcpStream::connect(gateway.urls()[0].trim_start_matches("http://"))?;
    let body = r#"{"key":"Y2FsbHM="}"#;
    write!(stream, "POST /v3/kv/range HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    assert!(response.contains(r#""count":"1""#), "{response}");
    Ok(())
}

/// Publishes a text, and waits for those of all processes.
fn meet(stem: &Path, index: &str, count: usize, text: &str) -> Outcome<Vec<String>> {
    fs::write(stem.with_extension(index), text)?;
    let read = |path: PathBuf| loop {
        match fs::read_to_string(&path) {
            Ok(text) if !text.is_empty() => return text,
            _ => thread::sleep(Duration::from_millis(20)),
        }
    };
    Ok((0..count).map(|index| read(stem.with_extension(index.to_string()))).collect())
}
