//! The sockets of tokio and `std`, and the libraries on top of them.

use std::future::pending;
use std::io::{ErrorKind, Read as _, Write as _};
use std::sync::Arc;

use quorate_testkit::service::{Env, ServiceResult};
use quorate_testkit::{FaultClass, millis, secs};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream, lookup_host};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use crate::{assert_found, calm, http_client, only};

async fn echo(_: Env) -> ServiceResult {
    let listener = TcpListener::bind("[::]:7").await?;
    loop {
        let (mut input, mut output) = listener.accept().await?.0.into_split();
        tokio::spawn(async move { tokio::io::copy(&mut input, &mut output).await });
    }
}

#[test]
fn a_large_stream_arrives_whole_in_spite_of_cuts() {
    let sim = calm().faults(only(FaultClass::Cuts)).run_for(millis(5)).seeds(0..4);
    let sim = sim.server("echo.example", echo).clients(1, async |_| {
        let sent = b"a prime count".repeat(400_000);
        let (mut input, mut output) = TcpStream::connect("echo.example:7").await?.into_split();
        let mut received = Vec::new();
        let writing = async { output.write_all(&sent).await.and(output.shutdown().await) };
        tokio::try_join!(writing, input.read_to_end(&mut received))?;
        assert!(received == sent);
        Ok(())
    });
    sim.run();
}

/// What the kernel does, too.
async fn use_local_sockets() -> ServiceResult {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    assert_eq!(
        TcpListener::bind(address).await.err().map(|it| it.kind()),
        Some(ErrorKind::AddrInUse)
    );
    let mut caller = TcpStream::connect(address).await?;
    let (mut server, peer) = listener.accept().await?;
    assert_eq!(
        [peer, address, address],
        [caller.local_addr()?, caller.peer_addr()?, server.local_addr()?]
    );
    caller.set_nodelay(true)?;
    assert!(caller.nodelay()? && !server.nodelay()?);
    caller.write_u8(7).await?;
    assert_eq!((server.peek(&mut [0; 9]).await?, server.read_u8().await?), (1, 7));
    server.shutdown().await?;
    assert_eq!(caller.read(&mut [0]).await?, 0);
    let plenty = vec![0; 64 << 20];
    assert!(timeout(millis(100), caller.write_all(&plenty)).await.is_err(), "buffers have a size");
    drop(server);
    assert!(caller.write_all(&plenty).await.is_err());
    let deaf = TcpSocket::new_v4()?;
    deaf.bind("127.0.0.1:0".parse()?)?;
    let refused = TcpStream::connect(deaf.local_addr()?).await;
    assert_eq!(refused.err().map(|it| it.kind()), Some(ErrorKind::ConnectionRefused));
    Ok(())
}

#[test]
fn sockets_behave_as_those_of_the_kernel() {
    tokio::runtime::Runtime::new().unwrap().block_on(use_local_sockets()).unwrap();
    calm()
        .workers(1, async |env| use_local_sockets().await.map(|()| env.reached("done")))
        .must_reach("done")
        .run();
}

#[test]
fn a_listener_on_the_loopback_is_not_reached_from_outside() {
    let sim = calm().server("mock", async |_| {
        let _listener = TcpListener::bind("localhost:80").await?;
        assert_eq!(lookup_host("mock.default.svc.cluster.local:1").await?.count(), 1);
        pending().await
    });
    let sim = sim.clients(1, async |_| Ok(_ = TcpStream::connect("mock:80").await?));
    assert_found(sim, "service-error", "client-0 fails: Connection refused");
}

#[test]
fn nothing_reaches_a_real_socket() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let sim = calm().clients(1, async move |_| Ok(_ = TcpStream::connect(address).await?));
    assert_found(sim, "service-error", "refused");
    let stream = std::net::TcpStream::connect(address).unwrap();
    let (mut first, peer) = listener.accept().unwrap();
    assert_eq!(peer, stream.local_addr().unwrap());
    let sim = calm().clients(1, async move |_| Ok(_ = (&stream).write(b"x")));
    assert_found(sim, "not-simulated", "uses a real socket");
    assert_eq!(first.read(&mut [0]).unwrap(), 0);
}

#[test]
fn a_thread_blocks_on_a_socket_until_its_timeout() {
    let sim = calm().server("echo", echo).clients(1, async |_| {
        let address = lookup_host("echo:7").await?.next().unwrap();
        let begun = Instant::now();
        let talk = move || {
            let mut stream = std::net::TcpStream::connect_timeout(&address, secs(1))?;
            stream.try_clone()?.write_all(b"ab")?;
            stream.read_exact(&mut [0; 2])?;
            stream.set_read_timeout(Some(secs(50)))?;
            stream.read(&mut [0])
        };
        assert_eq!(spawn_blocking(talk).await?.unwrap_err().kind(), ErrorKind::WouldBlock);
        assert_eq!(begun.elapsed().as_secs(), 50);
        Ok(())
    });
    sim.run();
}

#[test]
fn only_a_keepalive_notices_that_a_silent_peer_has_lost_power() {
    let sim = calm().faults(only(FaultClass::CrashesOfAll)).run_for(secs(10)).workers(1, echo);
    let sim = sim.clients(2, async |env| {
        let socket = TcpSocket::new_v4()?;
        socket.set_keepalive(env.number() == 1)?;
        let mut stream = socket.connect(lookup_host("worker-0:7").await?.next().unwrap()).await?;
        assert_eq!(timeout(secs(60), stream.read_u8()).await.is_ok(), env.number() == 1);
        let _maybe_broken = stream.write_u8(1).await;
        assert_eq!(stream.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        Ok(())
    });
    sim.run();
}

#[test]
fn reqwest_calls_a_mock_with_tls_under_faults() {
    let made = rcgen::generate_simple_self_signed(["bank.example".to_owned()]).unwrap();
    let root = reqwest::Certificate::from_der(made.cert.der()).unwrap();
    #[expect(deprecated, reason = "the other provider needs a long build of C")]
    let config = rustls::ServerConfig::builder_with_provider(
        rustls::crypto::ring::default_provider().into(),
    );
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let key = made.signing_key.serialize_der().try_into().unwrap();
    let config = Arc::new(config.with_single_cert(vec![made.cert.into()], key).unwrap());
    let sim = calm().server("bank.example", async move |_| {
        let listener = TcpListener::bind("0.0.0.0:443").await?;
        loop {
            let stream =
                tokio_rustls::TlsAcceptor::from(config.clone()).accept(listener.accept().await?.0);
            tokio::spawn(async move {
                let mut stream = stream.await?;
                while stream.read(&mut [0; 1_000]).await? > 0 {
                    stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\npaid").await?;
                }
                std::io::Result::Ok(())
            });
        }
    });
    let sim = sim.workers(2, async move |env| {
        let client = http_client(Some(root.clone()));
        loop {
            let response = client.get("https://bank.example").timeout(secs(2)).send().await;
            env.reached(async { response?.text().await }.await.unwrap_or("failed".to_owned()));
            sleep(millis(500)).await;
        }
    });
    sim.faults(Default::default())
        .run_for(secs(5))
        .seeds(0..6)
        .must_reach("paid")
        .must_reach("failed")
        .run();
}

#[test]
fn a_message_arrives_in_parts_and_a_machine_without_power_refuses_nothing() {
    let sim = calm().faults(only(FaultClass::CrashesOfAll)).workers(1, echo);
    let sim = sim.clients(1, async |env| {
        while !env.faults_over() {
            match timeout(millis(90), TcpStream::connect("worker-0:7")).await {
                Ok(Ok(mut stream)) => {
                    stream.write_all(&[0; 2_000]).await?;
                    env.reached(format!(
                        "{:?}",
                        timeout(secs(1), stream.read(&mut [0; 2_000])).await
                    ));
                }
                Ok(Err(_)) => {}
                Err(_) => env.reached("no refusal"),
            }
            sleep(millis(100)).await;
        }
        Ok(())
    });
    sim.run_for(secs(10)).must_reach("Ok(1448)").must_reach("no refusal").run();
}
