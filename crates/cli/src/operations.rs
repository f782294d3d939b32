//! The calls behind `status`, `history`, `diff` and `undo`. The same code runs them either way: in
//! a gateway, or in this program with a connection to a member.

use quorate::Client;
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tonic::{Code, Status};

use crate::arguments::running::RunningCluster;
use crate::failure::Failure;
use crate::remote::{self, Remote};

pub(crate) enum Operations {
    Gateway(Box<Remote>),
    Direct(Client, Runtime),
}

impl Operations {
    pub(crate) fn connect(cluster: &RunningCluster) -> Result<Self, Failure> {
        if !is_of_gateway(cluster) {
            return Self::of(cluster.connect()?);
        }
        Ok(Self::Gateway(Box::new(Remote::connect(&cluster.address, &cluster.access.identity)?)))
    }

    pub(crate) fn of(client: Client) -> Result<Self, Failure> {
        Ok(Self::Direct(client, remote::runtime()?))
    }

    /// Describes the cluster, also if it has no quorum.
    pub(crate) fn cluster(cluster: &RunningCluster) -> Result<Value, Failure> {
        match is_of_gateway(cluster) {
            true => Remote::cluster(&cluster.address, &cluster.access.identity),
            false => Self::connect(cluster)?.operate("cluster", &json!({})),
        }
    }

    /// Makes one call, and never repeats it.
    pub(crate) fn operate(&self, call: &str, request: &Value) -> Result<Value, Failure> {
        match self {
            Self::Gateway(remote) => remote.operate(call, request),
            Self::Direct(client, runtime) => {
                let result = runtime.block_on(quorate_gateway::operate(client, call, request));
                result.map_err(|status| explained(call, &status))
            }
        }
    }
}

fn is_of_gateway(cluster: &RunningCluster) -> bool {
    let has_scheme =
        ["http://", "https://"].iter().any(|it| cluster.address.trim().starts_with(it));
    has_scheme && cluster.access.secret_file.is_none()
}

fn explained(call: &str, status: &Status) -> Failure {
    let failure = Failure::new(status.message());
    failure.advice(match (status.code(), call) {
        (Code::Unimplemented, _) => "Update all members, or give the URL of a gateway.",
        (Code::PermissionDenied, "cluster" | "search") => "This needs a user with the role root.",
        (Code::PermissionDenied, _) => "Give a prefix for which the user has rights.",
        (Code::Unauthenticated, _) => crate::failure::GIVE_USER,
        (Code::Aborted, _) => CHOOSE_RULE,
        (Code::Unavailable, "undo") => UNDO_UNKNOWN,
        (Code::Unavailable, "cluster") => "Try the address of another member.",
        (Code::Unavailable, _) => crate::failure::LOOK_AT_STATUS,
        _ => return Failure::new(status.message()),
    })
}

pub(crate) const CHOOSE_RULE: &str = "Add --conflicts skip, or --conflicts overwrite.";
pub(crate) const UNDO_UNKNOWN: &str = "The undo may have been made; `quorate history` shows it.";
