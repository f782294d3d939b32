//! Tests of the HTTP server of `serve`.

#[path = "../../common/headers.rs"]
mod headers;

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::http::Uri;
use axum::routing::{get, post};
use quorate::{Config, MemoryData, Node};
use tokio::runtime::Runtime;
use tower::ServiceExt as _;

use super::group::wait_for;

fn serve(port: u16, app: Router) -> Runtime {
    let runtime = Runtime::new().expect("threads can be started");
    let config = Config::in_memory(&MemoryData::new()).memory(headers::BUDGET);
    let node = Node::open(config).expect("it opens");
    let listener = runtime.block_on(tokio::net::TcpListener::bind(("127.0.0.1", port)));
    runtime.spawn(node.serve(listener.expect("the port is free"), app, std::future::pending()));
    runtime
}

fn connect(port: u16) -> TcpStream {
    wait_for("the server", || TcpStream::connect(("127.0.0.1", port)).ok())
}

/// Returns the response to a request for `/`; empty if the connection was closed.
fn request(mut stream: &TcpStream) -> String {
    let mut text = String::new();
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("the timeout is valid");
    let sent = stream.write_all(b"GET / HTTP/1.1\r\nconnection: close\r\n\r\n");
    let _closed = sent.and_then(|()| stream.read_to_string(&mut text));
    text
}

#[test]
fn a_handler_inside_a_layer_around_its_router_gets_the_address_of_its_caller() {
    let handler = async |caller: ConnectInfo<SocketAddr>| caller.0.to_string();
    let app = Router::new().route("/inner", get(handler)).map_request(|mut request: Request| {
        *request.uri_mut() = Uri::from_static("/inner");
        request
    });
    let port = crate::ports::free_port();
    let _runtime = serve(port, Router::new().fallback_service(app));
    let stream = connect(port);
    let response = request(&stream);
    assert!(response.ends_with(&stream.local_addr().unwrap().to_string()), "{response}");
}

#[test]
fn headers_are_bounded_one_by_one_and_in_sum() {
    let port = crate::ports::free_port();
    let _runtime =
        serve(port, Router::new().route("/", get(async || "").post(async |_: String| "")));
    headers::check_bounds(&format!("127.0.0.1:{port}"), ["/", "/"]);
}

#[test]
fn connections_that_are_in_use_stay_open_whatever_they_have_sent() {
    let port = crate::ports::free_port();
    let _runtime = serve(port, Router::new().route("/", post(async |_: String| "done")));
    let streams = Vec::from_iter((0..100).map(|_| connect(port)));
    let body = " ".repeat(300_000);
    let request = format!("POST / HTTP/1.1\r\ncontent-length: 300000\r\n\r\n{body}");
    for mut stream in streams.iter().chain(&streams) {
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = Vec::new();
        while !response.ends_with(b"done") {
            let mut byte = [0];
            stream.read_exact(&mut byte).unwrap();
            response.extend(byte);
        }
    }
}

/// The server is this test in another process, which has few descriptors.
#[test]
fn idle_connections_leave_descriptors_to_the_member_and_give_way_to_new_ones() {
    const PORT: &str = "QUORATE_TEST_SERVED_PORT";
    if let Ok(port) = std::env::var(PORT) {
        let open = async || {
            let files = Vec::from_iter((0..40).flat_map(|_| std::fs::File::open("/dev/null")));
            format!("{} files", files.len())
        };
        let _runtime = serve(port.parse().unwrap(), Router::new().route("/", get(open)));
        std::io::stdin().read_to_end(&mut Vec::new()).unwrap();
        return;
    }
    let port = crate::ports::free_port();
    let mut server = Command::new("sh")
        .args(["-c", "ulimit -n 128 && exec \"$0\" idle_connections_leave_descriptors"])
        .arg(std::env::current_exe().unwrap())
        .env(PORT, port.to_string())
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let _idle = Vec::from_iter((0..140).map(|_| connect(port)));
    let response =
        wait_for("a response", || Some(request(&connect(port))).filter(|it| !it.is_empty()));
    assert!(server.wait().unwrap().success());
    assert!(response.ends_with("40 files"), "{response}");
}
