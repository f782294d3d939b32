//! Tests the crate `etcd-client` with a cluster that `cluster.py` has started.

mod recipes;
mod requests;
mod users;

use std::time::Duration;

use etcd_client::{Client, ConnectOptions, Error, PutOptions, WatchOptions, WatchStream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const TIMEOUT: Duration = Duration::from_secs(120);

#[tokio::main]
async fn main() -> Outcome {
    timeout(TIMEOUT, scenario()).await?
}

async fn scenario() -> Outcome {
    let endpoints = std::env::var("ENDPOINTS")?;
    let endpoints: Vec<&str> = endpoints.split(',').collect();
    if let Some(way) = std::env::args().nth(2) {
        return users::scenario(&endpoints, &way).await;
    }
    let mut client = connect(&endpoints).await?;
    requests::keys(&mut client).await?;
    requests::transactions(&mut client).await?;
    requests::watches(&mut client).await?;
    requests::leases(&mut client).await?;
    requests::cluster(&mut client).await?;
    requests::refusals(&mut client).await?;
    recipes::locks(&mut client).await?;
    recipes::elections(&mut client).await?;
    killed(&endpoints).await
}

async fn connect(endpoints: &[&str]) -> Outcome<Client> {
    let options = ConnectOptions::new()
        .with_timeout(Duration::from_secs(10))
        .with_connect_timeout(Duration::from_secs(1))
        .with_require_leader(true);
    Ok(Client::connect(endpoints, Some(options)).await?)
}

/// Checks that watches can be continued after their member was killed, after the last received
/// event, and that a lease outlives all members.
async fn killed(endpoints: &[&str]) -> Outcome {
    let mut client = connect(endpoints).await?;
    let lease = client.lease_grant(60, None).await?.id();
    client.put("killed/lease", "1", Some(PutOptions::new().with_lease(lease))).await?;
    let mut next = client.put("killed/a", "0", None).await?.header().expect("a header").revision();
    for index in 0..endpoints.len() {
        let mut one = connect(&endpoints[index..=index]).await?;
        let options = WatchOptions::new().with_start_revision(next);
        let mut broken = one.watch("killed/a", Some(options.clone())).await?;
        event(&mut broken).await?;
        order(&format!("kill/{index}")).await?;
        assert!(event(&mut broken).await.is_err(), "a stream outlived its member");

        let text = format!("without {index}");
        until(async || client.clone().put("killed/a", text.as_str(), None).await).await;
        let options = WatchOptions::new().with_start_revision(next + 1);
        let mut going_on =
            until(async || client.clone().watch("killed/a", Some(options.clone())).await).await;
        let (value, revision) = event(&mut going_on).await?;
        assert_eq!(value, text);
        next = revision;
        order(&format!("start/{index}")).await?;
    }
    let kept = until(async || client.clone().get("killed/lease", None).await).await;
    assert_eq!(kept.count(), 1);
    Ok(())
}

/// Returns the next event of a watch: its value and its revision.
async fn event(stream: &mut WatchStream) -> Outcome<(String, i64)> {
    loop {
        let response = stream.message().await?.ok_or("the stream has ended")?;
        if let Some(kv) = response.events().first().and_then(|event| event.kv()) {
            return Ok((kv.value_str()?.to_owned(), kv.mod_revision()));
        }
    }
}

/// Repeats a call that finds no member or no leader.
async fn until<T>(call: impl AsyncFn() -> Result<T, Error>) -> T {
    loop {
        match call().await {
            Ok(response) => return response,
            Err(error) => println!("once more: {error}"),
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// Requests that a member is killed or started.
async fn order(what: &str) -> Outcome {
    let control = std::env::var("CONTROL")?;
    let mut stream = TcpStream::connect(control.trim_start_matches("http://")).await?;
    stream.write_all(format!("GET /{what} HTTP/1.0\r\n\r\n").as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    assert!(response.contains(" 200 "), "{response}");
    Ok(())
}
