//! Runs the same operations on both stores.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use quorate_gateway::Gateway;
use quorate_kv_api::{DeleteRangeRequest, PutRequest};

use crate::compare::{Context, Rule, Verdict, compare, may_crash_etcd};
use crate::etcd::{Binary, Etcd, Version};
use crate::gateway::TestServer;
use crate::generate::{Draw, OpenWatch, Outlook, PlannedOp, Shares, last_operations, operations};
use crate::json::Json;
use crate::operation::{Kind, OpResult, Operation, Responder};
use crate::quorate::Quorate;
use crate::wire::Wire;

/// Size and seed of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Settings {
    /// Number of operations; a few more may be needed to end watches.
    pub operations: u64,
    /// Seed of the first round; each further round adds 1.
    pub seed: u64,
}

/// Statistics of a run.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Summary {
    /// Numbers of accepted and refused operations of each kind.
    pub operations: BTreeMap<Kind, Tally>,
    /// Number of differences that each rule permitted.
    pub rules: BTreeMap<Rule, u64>,
}

/// Responses to one kind of operation.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Tally {
    /// Accepted by both stores.
    pub accepted: u64,
    /// Refused by both stores.
    pub refused: u64,
}

impl Summary {
    /// Returns the number of operations.
    pub fn count(&self) -> u64 {
        self.operations.values().map(|tally| tally.accepted + tally.refused).sum()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} operations", self.count())?;
        for (kind, Tally { accepted, refused }) in &self.operations {
            write!(formatter, ", {kind:?} {accepted}+{refused}")?;
        }
        for (rule, count) in &self.rules {
            write!(formatter, "; {count} permitted by {rule:?}")?;
        }
        Ok(())
    }
}

/// The store that is compared with an etcd.
#[derive(Clone, Copy, Debug)]
pub enum Subject<'a> {
    /// A member, called in this process.
    Quorate,
    /// A member behind a gateway.
    Gateway(Protocol),
    /// A member behind the channel of a gateway, without a socket.
    Channel,
    /// Another etcd, to find changes between two versions.
    Etcd(&'a Binary),
}

/// The protocol of the calls.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protocol {
    /// gRPC, as most clients use it.
    Grpc,
    /// JSON over HTTP, as `curl` uses it.
    Json,
}

impl Protocol {
    fn connect(self, url: &str) -> Result<Box<dyn Responder>, String> {
        Ok(match self {
            Self::Grpc => Box::new(Wire::new(url)?),
            Self::Json => Box::new(Json::new(url)?),
        })
    }
}

/// Runs rounds of operations on new stores until there are enough of them.
///
/// # Errors
///
/// Returns the first difference, or an error about a store that does not respond; the text contains
/// everything needed to repeat it.
pub fn run(
    subject: Subject<'_>,
    peer: &Binary,
    shares: Shares,
    settings: Settings,
) -> Result<Summary, String> {
    let mut summary = Summary::default();
    let mut seed = settings.seed;
    while summary.count() < settings.operations {
        let left = settings.operations - summary.count();
        run_round(subject, peer, shares, seed, left.min(ROUND_OPERATIONS), &mut summary)?;
        seed = seed.wrapping_add(1);
    }
    Ok(summary)
}

fn run_round(
    subject: Subject<'_>,
    peer: &Binary,
    shares: Shares,
    seed: u64,
    operations: u64,
    summary: &mut Summary,
) -> Result<(), String> {
    let etcd = Etcd::start(peer)?;
    // Both must live until the end of the round.
    let (other, served);
    let mut protocol = Protocol::Grpc;
    let ours = match subject {
        Subject::Quorate => Box::new(Quorate::open()?),
        Subject::Gateway(asked) => {
            protocol = asked;
            served = TestServer::open()?;
            protocol.connect(served.url())?
        }
        Subject::Channel => {
            served = TestServer::open()?;
            Box::new(Wire::through(Gateway::builder(served.node()).into_channel())?)
        }
        Subject::Etcd(binary) => {
            other = Etcd::start(binary)?;
            protocol.connect(other.url())?
        }
    };
    let theirs = protocol.connect(etcd.url())?;
    let mut round = Round {
        version: peer.version,
        draw: Draw::new(seed),
        shares,
        ours,
        theirs,
        etcd: &etcd,
        is_over: false,
        outlook: Outlook::new(peer.version.refuses_negative_watches()),
        number: 0,
        recent: VecDeque::new(),
    };
    round.run(operations, summary).map_err(|cause| {
        let version = peer.version;
        let log = etcd.log_end();
        format!(
            "etcd {version}: {cause}\nrepeat with QUORATE_DIFFERENTIAL_SEED={seed} \
             QUORATE_DIFFERENTIAL_OPERATIONS={ROUND_OPERATIONS}\nlog of etcd:\n{log}"
        )
    })
}

/// One pair of new stores.
struct Round<'a> {
    version: Version,
    draw: Draw,
    shares: Shares,
    ours: Box<dyn Responder>,
    theirs: Box<dyn Responder>,
    /// The server behind `theirs`.
    etcd: &'a Etcd,
    /// Whether that server has crashed.
    is_over: bool,
    outlook: Outlook,
    number: u64,
    recent: VecDeque<String>,
}

impl Round<'_> {
    fn run(&mut self, operations_min: u64, summary: &mut Summary) -> Result<(), String> {
        while self.number < operations_min && !self.is_over {
            for planned in operations(&mut self.draw, self.shares, &self.outlook) {
                self.follow(planned, summary)?;
            }
        }
        for planned in last_operations(self.shares, &self.outlook) {
            self.follow(planned, summary)?;
        }
        Ok(())
    }

    fn follow(&mut self, planned: PlannedOp, summary: &mut Summary) -> Result<(), String> {
        if self.is_over {
            return Ok(());
        }
        match planned {
            PlannedOp::Operation(operation) => self.both(operation, summary),
            PlannedOp::Fence(watch) => self.fence(&watch, summary),
            PlannedOp::WatchEnd(number) => {
                let revision = self.outlook.revision;
                self.both(Operation::WatchEnd { number, revision }, summary)
            }
        }
    }

    /// Creates an event that the watch receives.
    fn fence(&mut self, watch: &OpenWatch, summary: &mut Summary) -> Result<(), String> {
        loop {
            self.both(Operation::Put(PutRequest::new(watch.key.clone(), "fence")), summary)?;
            if !watch.puts {
                let delete = DeleteRangeRequest::key(watch.key.clone());
                self.both(Operation::DeleteRange(delete), summary)?;
            }
            if self.is_over || self.outlook.revision >= watch.start_revision {
                return Ok(());
            }
        }
    }

    fn both(&mut self, operation: Operation, summary: &mut Summary) -> Result<(), String> {
        self.number += 1;
        let ours = self.ours.respond(&operation);
        let theirs = self.theirs.respond(&operation);
        let (ours, theirs) = match (ours, theirs) {
            (Ok(ours), Ok(theirs)) => (ours, theirs),
            (ours, Err(_)) if self.is_known_crash(&operation, &ours) => {
                *summary.rules.entry(Rule::CrashOfEtcd).or_default() += 1;
                self.is_over = true;
                return Ok(());
            }
            (ours, theirs) => {
                return Err(self.report("no answer", &operation, &ours, &theirs));
            }
        };
        let version = self.version;
        let compact_revision = self.outlook.compact_revision;
        let context = Context { version, compact_revision };
        match compare(context, &operation, &ours, &theirs) {
            Verdict::Equal => {}
            Verdict::Accepted(rule) => *summary.rules.entry(rule).or_default() += 1,
            Verdict::Different => {
                return Err(self.report("responses differ", &operation, &ours, &theirs));
            }
        }
        let tally = summary.operations.entry(operation.kind()).or_default();
        if ours.is_refused() {
            tally.refused += 1
        } else {
            tally.accepted += 1
        }
        self.outlook.learn(&operation, &ours);
        self.remember(&operation, &ours);
        Ok(())
    }

    /// If our store is an etcd, too, both have crashed.
    fn is_known_crash(&self, operation: &Operation, ours: &Result<OpResult, String>) -> bool {
        ours.as_ref().map_or(true, |ours| may_crash_etcd(operation, ours))
            && self.etcd.has_failed_in_a_transaction()
    }

    fn remember(&mut self, operation: &Operation, response: &OpResult) {
        if self.recent.len() == RECENT {
            self.recent.pop_front();
        }
        let operation = shortened(operation);
        let response = shortened(response);
        self.recent.push_back(format!("{}: {operation}\n  -> {response}", self.number));
    }

    fn report(
        &self,
        what: &str,
        operation: &Operation,
        ours: &dyn fmt::Debug,
        theirs: &dyn fmt::Debug,
    ) -> String {
        let recent = Vec::from(self.recent.clone()).join("\n");
        let number = self.number;
        let operation = shortened(operation);
        let ours = shortened(ours);
        let theirs = shortened(theirs);
        format!(
            "{what} at operation {number}\n{operation}\nours: {ours}\netcd: {theirs}\n\
             before (our responses):\n{recent}"
        )
    }
}

/// Shortens large values, which are useless to a reader.
fn shortened(value: &dyn fmt::Debug) -> String {
    let text = format!("{value:?}");
    match text.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{}... ({} bytes)", &text[..end], text.len()),
        None => text,
    }
}

/// Enough to fill a store and to create a history; few enough to test new stores often.
const ROUND_OPERATIONS: u64 = 1_000;
const SHOWN_CHARS_MAX: usize = 8_000;
/// Number of operations shown before a difference.
const RECENT: usize = 6;
