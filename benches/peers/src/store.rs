//! The other stores, with their default settings except where a comment says why not.

use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use d_engine::{EmbeddedClient, EmbeddedEngine};
use hiqlite::{LogSync, Node, NodeConfig};
use tokio::task::JoinSet;

use crate::Outcome;

/// The client of a cluster's leader.
#[derive(Clone)]
pub(crate) enum Store {
    Hiqlite(hiqlite::Client),
    DEngine(Arc<EmbeddedClient>),
}

impl Store {
    /// Starts a cluster, which runs until the process ends.
    pub(crate) async fn start(name: &str, members: usize, folder: &Path) -> Outcome<Self> {
        match name {
            "hiqlite" => start_hiqlite(members, folder).await,
            "d-engine" => start_d_engine(members, folder).await,
            _ => Err(format!("unknown store {name}").into()),
        }
    }

    pub(crate) async fn put(&self, key: String, value: Vec<u8>) -> Outcome {
        match self {
            Self::Hiqlite(client) => {
                let sql = "INSERT INTO kv VALUES ($1, $2) ON CONFLICT DO UPDATE SET value = $2";
                client.execute(sql, vec![key.into(), value.into()]).await?;
            }
            Self::DEngine(client) => client.put(key, value).await?,
        }
        Ok(())
    }

    /// Makes a linearizable read.
    pub(crate) async fn get(&self, key: String) -> Outcome {
        let is_found = match self {
            Self::Hiqlite(client) => {
                let sql = "SELECT value FROM kv WHERE key = $1";
                !client.query_consistent(sql, vec![key.into()]).await?.is_empty()
            }
            Self::DEngine(client) => client.get_linearizable(key).await?.is_some(),
        };
        if is_found { Ok(()) } else { Err("a key is missing".into()) }
    }
}

async fn start_hiqlite(members: usize, folder: &Path) -> Outcome<Store> {
    let addresses = free_addresses(2 * members)?;
    let node = |(id, pair): (u64, &[String])| Node {
        id,
        addr_raft: pair[0].clone(),
        addr_api: pair[1].clone(),
    };
    let nodes: Vec<Node> = (1..).zip(addresses.chunks(2)).map(node).collect();
    let mut starting = JoinSet::new();
    for node in &nodes {
        starting.spawn(hiqlite::start_node(NodeConfig {
            node_id: node.id,
            nodes: nodes.clone(),
            listen_addr_api: "127.0.0.1".into(),
            listen_addr_raft: "127.0.0.1".into(),
            data_dir: folder.join(node.id.to_string()).display().to_string().into(),
            // By default it responds before the fsync. Quorate and etcd do not.
            wal_sync: LogSync::Immediate,
            secret_raft: "only for this benchmark".into(),
            secret_api: "only for this benchmark".into(),
            ..NodeConfig::default()
        }));
    }
    let clients = starting.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
    let deadline = Instant::now() + START_TIME_MAX;
    while Instant::now() < deadline {
        for client in &clients {
            let voters = client.metrics_db().await?.membership_config.voter_ids().count();
            if voters == members && client.is_leader_db().await {
                let sql = "CREATE TABLE kv (key TEXT PRIMARY KEY, value BLOB) WITHOUT ROWID";
                client.execute(sql, Vec::new()).await?;
                let leader = Store::Hiqlite(client.clone());
                std::mem::forget(clients);
                return Ok(leader);
            }
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Err("hiqlite has no leader".into())
}

async fn start_d_engine(members: usize, folder: &Path) -> Outcome<Store> {
    let addresses = free_addresses(members)?;
    let voter =
        |(id, address)| format!("{{ id = {id}, address = '{address}', role = 1, status = 3 }}");
    let cluster = (1..).zip(&addresses).map(voter).collect::<Vec<_>>().join(", ");
    let mut engines = Vec::new();
    for (id, address) in (1..).zip(&addresses) {
        let data = folder.join(id.to_string()).display().to_string();
        // With the default of 50 ms, requests time out when 256 callers share two cores.
        let config = format!(
            "[cluster]\nnode_id = {id}\nlisten_address = '{address}'\n\
             initial_cluster = [{cluster}]\ndb_root_dir = '{data}'\nlog_dir = '{data}-logs'\n\
             [raft]\ngeneral_raft_timeout_duration_in_ms = 5000\n\
             [raft.snapshot]\nsnapshots_dir = '{data}-snapshots'\n"
        );
        let path = format!("{data}.toml");
        std::fs::write(&path, config)?;
        engines.push(EmbeddedEngine::start_with(&path).await?);
    }
    let leader = engines[0].wait_ready(START_TIME_MAX).await?.leader_id;
    let leader = &engines[leader as usize - 1];
    leader.wait_ready(START_TIME_MAX).await?;
    let client = leader.client();
    std::mem::forget(engines);
    Ok(Store::DEngine(client))
}

fn free_addresses(count: usize) -> Outcome<Vec<String>> {
    let listeners = (0..count).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners = listeners.collect::<Result<Vec<_>, _>>()?;
    listeners.iter().map(|listener| Ok(listener.local_addr()?.to_string())).collect()
}

const START_TIME_MAX: Duration = Duration::from_secs(60);
