//! Feature flags over HTTP: three instances of a service, each with an embedded member. A flag set
//! at one instance has the new value at all of them from then on, also after any of them has died.
//!
//! ```text
//! cargo run --release --bin feature_flags
//! ```

#[path = "../../common/processes.rs"]
mod processes;
mod requests;

use std::convert::Infallible;
use std::error::Error;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::sse::{Event, Sse};
use axum::routing::get;
use axum::{Json, Router};
use futures_util::{Stream, StreamExt as _};
use processes::{Instances, free_addresses};
use quorate::typed::{Change, Typed};
use quorate::{Config, Node};
use serde::{Deserialize, Serialize};

/// A feature, and the percentage of users that have it.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, Debug)]
struct Flag {
    percent: u8,
}

type Flags = Typed<Flag>;
type HttpResponse<T> = Result<T, (StatusCode, String)>;

fn main() -> Result<(), Box<dyn Error>> {
    if let Some((_, config)) = processes::instance() {
        let address = std::env::args().nth(4).ok_or("an address for HTTP")?;
        return tokio::runtime::Runtime::new()?.block_on(serve(config, &address));
    }
    let addresses = free_addresses()?;
    let mut instances = Instances::start(|index| addresses[index].clone())?;
    for _ in &addresses {
        instances.next()?;
    }
    requests::try_all(&addresses, || instances.kill("a"))
}

/// Runs an instance until it is killed.
async fn serve(config: Config, address: &str) -> Result<(), Box<dyn Error>> {
    let node = Node::open(config)?;
    let service = Router::new()
        .route("/flags", get(list))
        .route("/flags/{name}", get(read).put(set).delete(remove))
        .route("/flags/{name}/for/{user}", get(is_on))
        .route("/changes", get(changes))
        .with_state(node.typed("flags/"));
    let listener = tokio::net::TcpListener::bind(address).await?;
    println!("serves http://{address}");
    Ok(axum::serve(listener, service).await?)
}

async fn list(State(flags): State<Flags>) -> HttpResponse<Json<Vec<(String, Flag)>>> {
    let all = flags.list().await.map_err(failed)?;
    Ok(Json(all.into_iter().map(|entry| (entry.name, entry.value)).collect()))
}

async fn read(State(flags): State<Flags>, Path(name): Path<String>) -> HttpResponse<Json<Flag>> {
    let found = flags.get(&name).await.map_err(failed)?;
    found.map(|entry| Json(entry.value)).ok_or((StatusCode::NOT_FOUND, name))
}

async fn set(
    State(flags): State<Flags>,
    Path(name): Path<String>,
    Json(flag): Json<Flag>,
) -> HttpResponse<StatusCode> {
    flags.put(&name, &flag).await.map_err(failed)?;
    Ok(StatusCode::NO_CONTENT)
}

async fn remove(State(flags): State<Flags>, Path(name): Path<String>) -> HttpResponse<StatusCode> {
    let was_there = flags.delete(&name).await.map_err(failed)?;
    Ok(if was_there { StatusCode::NO_CONTENT } else { StatusCode::NOT_FOUND })
}

/// Returns whether a feature is on for a user: always the same result until the flag is changed.
async fn is_on(
    State(flags): State<Flags>,
    Path((name, user)): Path<(String, u64)>,
) -> HttpResponse<Json<bool>> {
    let found = flags.get(&name).await.map_err(failed)?;
    Ok(Json(found.is_some_and(|entry| user % 100 < u64::from(entry.value.percent))))
}

/// Streams all changes from now on, also to browsers (`new EventSource("/changes")`).
async fn changes(
    State(flags): State<Flags>,
) -> HttpResponse<Sse<impl Stream<Item = Result<Event, Infallible>>>> {
    let changes = flags.watch().await.map_err(failed)?.stream();
    Ok(Sse::new(changes.map(|change| {
        Ok(match change {
            Ok(Change::Put(flag)) => {
                Event::default().event(flag.name).data(flag.value.percent.to_string())
            }
            Ok(Change::Deleted { name, .. }) => Event::default().event(name).data("deleted"),
            Err(error) => Event::default().event("error").data(error.to_string()),
        })
    })))
}

/// Returns the response for an error of the cluster.
fn failed(error: quorate::Error) -> (StatusCode, String) {
    let status = match error.is_retryable() {
        true => StatusCode::SERVICE_UNAVAILABLE,
        false => StatusCode::INTERNAL_SERVER_ERROR,
    };
    (status, error.to_string())
}
