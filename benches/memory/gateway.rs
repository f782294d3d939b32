//! What the clients of etcd do.

use std::time::Duration;

use bytes::Bytes;
use quorate::api::{PutRequest, PutResponse};
use quorate::{Error, Replica};
use quorate_benches::grpc;
use quorate_gateway::Gateway;
use quorate_types::SplitMix64;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use crate::BenchResult;
use crate::loads::{connect, value};

/// Starts a gateway, and stores its URL.
pub(crate) fn serve(replica: &Replica) -> BenchResult<Gateway> {
    let gateway = Gateway::for_replica(replica).listen("127.0.0.1:0").serve()?;
    replica.on_ready().wait()?;
    replica.client().put(URL_KEY, gateway.urls()[0].clone()).wait()?;
    Ok(gateway)
}

/// 30 clients each put ten values of 1 MB at once.
pub(crate) fn uploads(address: &str, factor: usize) -> Result<(), Error> {
    let db = connect(address)?;
    let url = loop {
        match db.get(URL_KEY).wait()? {
            Some(found) => break String::from_utf8_lossy(&found.value).into_owned(),
            None => std::thread::sleep(Duration::from_millis(10)),
        }
    };
    let value = Bytes::from(value(&mut SplitMix64::new(4), 1_000_000));
    let put = PutRequest { key: "upload".into(), value, ..PutRequest::default() };
    let results = Runtime::new().expect("threads start").block_on(async {
        let mut calls = JoinSet::new();
        for _ in 0..30 * factor {
            let client = grpc::connect(&url).await.expect("the gateway listens");
            for (mut client, put) in vec![(client, put.clone()); 10] {
                calls.spawn(
                    async move { grpc::call::<_, PutResponse>(&mut client, PUT, put).await },
                );
            }
        }
        calls.join_all().await
    });
    let failures = Vec::from_iter(results.into_iter().filter_map(Result::err));
    let Some(first) = failures.first() else { return Ok(()) };
    eprintln!("{} puts failed, the first with: {first}", failures.len());
    Err(Error::Overloaded)
}

const URL_KEY: &str = "gateway";
const PUT: &str = "/etcdserverpb.KV/Put";
