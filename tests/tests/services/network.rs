//! Connections of services.

use std::convert::Infallible;
use std::io::ErrorKind;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::routing::get;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use quorate_testkit::service::{Env, ServiceResult};
use quorate_testkit::{FaultClass, Sim, millis, secs};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};
use tonic::transport::{Endpoint, Server};
use tonic_prost::ProstCodec;
use tower::service_fn;

use crate::{assert_found, calm, only, store};

async fn echo(env: Env) -> ServiceResult {
    let mut listener = env.listener(7);
    loop {
        let (mut input, mut output) = tokio::io::split(listener.accept().await.0);
        tokio::spawn(async move { tokio::io::copy(&mut input, &mut output).await });
    }
}

#[test]
fn a_stream_larger_than_its_window_arrives_whole_in_spite_of_cuts() {
    let sim = calm().faults(only(FaultClass::Cuts)).run_for(millis(5)).seeds(0..4);
    let sim = sim.server("echo", echo).clients(1, async |env| {
        let sent = b"a prime count".repeat(400_000);
        let (mut input, mut output) = tokio::io::split(env.dial("echo", 7).await?);
        let mut received = Vec::new();
        let writing = async { output.write_all(&sent).await.and(output.shutdown().await) };
        tokio::try_join!(writing, input.read_to_end(&mut received))?;
        assert!(received == sent);
        Ok(())
    });
    sim.run();
}

#[test]
fn a_writer_waits_for_its_reader_and_fails_when_that_closes() {
    let sim = calm().clients(1, async |env| {
        assert_eq!(
            env.dial("localhost", 1).await.unwrap_err().kind(),
            ErrorKind::ConnectionRefused
        );
        let mut listener = env.listener(1);
        let mut writer = env.dial("localhost", 1).await?;
        let reader = listener.accept().await;
        assert!(timeout(secs(10), writer.write_all(&vec![0; 2 << 20])).await.is_err());
        drop(reader);
        assert_eq!(writer.write_u8(0).await.unwrap_err().kind(), ErrorKind::BrokenPipe);
        Ok(())
    });
    sim.run();
}

#[test]
fn an_unknown_name_fails_the_test() {
    let sim = calm().clients(1, async |env| Ok(_ = env.request("GET", "http://clam/").await));
    assert_found(sim, "not-simulated", "calls \"clam\"; there are calm, replica-0, client-0");
}

#[test]
fn one_cut_stops_both_the_member_and_the_connections_of_the_service() {
    let sim = Sim::new("cut").replicas(3, async |env| {
        let replica = quorate::Replica::start(env.replica_config(), env.replicas())?;
        let _listener = env.listener(1);
        let db = replica.client();
        loop {
            let [one, other] = [1, 2].map(|it| format!("replica-{}", (env.number() + it) % 3));
            let dial = |name| timeout(secs(1), env.dial(name, 1));
            let put = timeout(millis(500), db.put("k", "v"));
            if let (Err(_), Err(_), put) = tokio::join!(dial(&one), dial(&other), put) {
                assert!(!matches!(put, Ok(Ok(_))), "only the service is cut off");
                env.reached("cut off");
            }
            sleep(millis(500)).await;
        }
    });
    sim.faults(only(FaultClass::PartialPartitions)).seeds(0..5).must_reach("cut off").run();
}

#[test]
fn the_client_of_hyper_reaches_all_replicas_by_the_name_of_the_service() {
    let sim = Sim::new("names").replicas(3, async |env| {
        let app = Router::new().route("/", get(env.name()));
        tokio::spawn(axum::serve(env.listener(80), app).into_future());
        store(env).await
    });
    let sim = sim.seeds(0..3).clients(1, async |env| {
        let client = Client::builder(TokioExecutor::new()).build::<_, Body>(env.connector());
        while !env.faults_over() {
            if let Ok(response) = client.get("http://names/".parse()?).await {
                let name = to_bytes(Body::new(response.into_body()), 100).await;
                env.reached(format!("served by {name:?}"));
            }
            sleep(millis(100)).await;
        }
        Ok(())
    });
    let sim = sim.faults(only(FaultClass::BrokenStreams));
    (0..3).fold(sim, |sim, it| sim.must_reach(format!("by Ok(b\"replica-{it}"))).run();
}

#[test]
fn tonic_serves_and_reconnects() {
    let sim = calm().workers(1, async |env| {
        let double = service_fn(async |it: tonic::Request<u64>| Ok((it.into_inner() * 2).into()));
        let service = service_fn(move |request| async move {
            let mut grpc = tonic::server::Grpc::new(ProstCodec::<u64, u64>::default());
            Ok::<_, Infallible>(grpc.unary(double, request).await)
        });
        Ok(Server::builder().serve_with_incoming(service, env.listener(50)).await?)
    });
    let sim = sim.clients(1, async |env| {
        let endpoint = Endpoint::from_static("http://worker-0:50");
        let mut grpc =
            tonic::client::Grpc::new(endpoint.connect_with_connector_lazy(env.connector()));
        loop {
            grpc.ready().await?;
            let codec = ProstCodec::<u64, u64>::default();
            match grpc.unary(tonic::Request::new(21), "/Numbers/Double".parse()?, codec).await {
                Ok(response) if env.faults_over() && *response.get_ref() == 42 => return Ok(()),
                Ok(_) => {}
                Err(_) => env.reached("a call fails"),
            }
            sleep(millis(200)).await;
        }
    });
    sim.faults(only(FaultClass::CrashesOfAll)).seeds(0..3).must_reach("a call fails").run();
}
