//! The JSON API over a WebSocket: each message is one request or one response.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::extract::ws::WebSocketUpgrade;
use axum::extract::{FromRequestParts as _, Request};
use axum::response::{IntoResponse as _, Response};
use futures_util::{SinkExt as _, StreamExt as _, stream};
use http::header::{AUTHORIZATION, SEC_WEBSOCKET_PROTOCOL};
use http::request::Parts;
use http::{HeaderMap, HeaderValue};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Message, Role, WebSocketConfig};

use super::JsonHandler;
use super::schema::JsonMethod;
use crate::settings::ConnectionPermit;

type WebSocket = WebSocketStream<TokioIo<Upgraded>>;

/// Accepts a request for a WebSocket.
pub(super) async fn upgrade(json: JsonHandler, call: JsonMethod, request: Request) -> Response {
    let (mut head, _) = request.into_parts();
    if let Some(token) = offered_token(&head.headers) {
        head.headers.insert(AUTHORIZATION, token);
    }
    // axum only makes the handshake, because its socket cannot send a message in fragments.
    let upgrade = head
        .extensions
        .get_mut()
        .map(|it| std::mem::replace(it, hyper::upgrade::on(Request::new(()))));
    let handshake = match WebSocketUpgrade::from_request_parts(&mut head, &()).await {
        Ok(handshake) => handshake.protocols(["Bearer"]),
        Err(refused) => return refused.into_response(),
    };
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BUFFER_SIZE)
        .max_frame_size(Some(json.body_size_max))
        .max_message_size(Some(json.body_size_max));
    tokio::spawn(async move {
        if let Some(upgrade) = upgrade
            && let Ok(io) = upgrade.await
        {
            let socket = WebSocket::from_raw_socket(TokioIo::new(io), Role::Server, Some(config));
            relay(json, call, head, socket.await).await;
        }
    });
    handshake.on_upgrade(async |_| ())
}

/// Returns the token of a browser, which can set no header and offers it as a protocol.
fn offered_token(headers: &HeaderMap) -> Option<HeaderValue> {
    let offered = headers.get(SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    offered.strip_prefix("Bearer,")?.trim().parse().ok()
}

/// Runs the call until it ends or the client disconnects.
async fn relay(json: JsonHandler, call: JsonMethod, head: Parts, socket: WebSocket) {
    let _permit = head.extensions.get::<ConnectionPermit>().cloned();
    let (mut outgoing, mut incoming) = socket.split();
    let Ok(first) = tokio::time::timeout(FIRST_MESSAGE_TIMEOUT, incoming.next()).await else {
        return;
    };
    let mut incoming = stream::iter(first).chain(incoming);
    let (requests, mut received) = mpsc::channel(1);
    let body = stream::poll_fn(move |context| received.poll_recv(context));
    let body = Body::from_stream(body.take(if call.takes_stream() { usize::MAX } else { 1 }));
    let receive = async {
        while let Some(Ok(message)) = incoming.next().await {
            if let Message::Text(_) | Message::Binary(_) = message {
                // A call with a single request ignores further ones.
                let _sent = requests.send(Ok::<_, Infallible>(message.into_data())).await;
            } else if let Message::Ping(_) = message {
                tokio::time::sleep(PING_PAUSE).await;
            }
        }
    };
    let respond = async {
        let response = json.call(call, Request::from_parts(head, body)).await;
        let mut lines = response.into_body().into_data_stream();
        while let Some(Ok(line)) = lines.next().await {
            let mut rest = line.slice_ref(line.trim_ascii_end());
            let mut kind = Data::Text;
            while !rest.is_empty() {
                let fragment = rest.split_to(rest.len().min(FRAGMENT_SIZE));
                let frame = Frame::message(fragment, OpCode::Data(kind), rest.is_empty());
                outgoing.send(Message::Frame(frame)).await?;
                kind = Data::Continue;
            }
        }
        outgoing.close().await
    };
    tokio::select! {
        () = receive => {}
        _closed = respond => {}
    }
}

/// A socket keeps a buffer of the size of its largest frame.
const FRAGMENT_SIZE: usize = 64 << 10;

/// Requests are short, and thousands of connections may be idle.
const READ_BUFFER_SIZE: usize = 4 << 10;

/// Keeps the replies to the pings of a client that does not read from filling the memory.
const PING_PAUSE: Duration = Duration::from_millis(100);

/// A silent client is disconnected after the same time as without a WebSocket.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);
