//! Asks the other members about themselves while a page or a program looks at the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use quorate::gateway::ServingMember;
use quorate::members::{Member, MemberHealth};
use quorate::monitoring::InquiryResult;
use tokio::time::{Instant, timeout_at};

use super::vantage::Vantage;

/// The latest inquiry at each member. All callers share it.
#[derive(Default)]
pub(super) struct Inquiries(Mutex<BTreeMap<u64, Inquiry>>);

#[derive(Clone)]
struct Inquiry {
    begun: Instant,
    result: Shared<BoxFuture<'static, InquiryResult>>,
    /// Whether the one before is recent, and got no response.
    was_silent: bool,
    /// The zone in the last response before it. It shows that a whole zone has failed.
    zone: Option<String>,
}

impl Inquiries {
    /// Returns the result and the zone of each member. Silent ones delay only the first call.
    pub(super) async fn ask(
        &self,
        vantage: &Vantage,
        members: &[MemberHealth],
    ) -> Vec<(InquiryResult, Option<String>)> {
        self.0.lock().retain(|id, _| members.iter().any(|it| it.member.id == *id));
        let begun: Vec<Inquiry> =
            members.iter().map(|it| self.begin(vantage, &it.member)).collect();
        let mut results = Vec::new();
        for Inquiry { begun, result, was_silent, zone } in begun {
            let wait = if was_silent { REPEATED_WAIT } else { FIRST_WAIT };
            let result = timeout_at(begun + wait, result).await;
            let result = result.unwrap_or(InquiryResult::Silent);
            let zone = zone_after(&result, zone);
            results.push((result, zone));
        }
        results
    }

    fn begin(&self, vantage: &Vantage, member: &Member) -> Inquiry {
        let mut all = self.0.lock();
        let mut was_silent = false;
        let mut zone = None;
        if let Some(last) = all.get(&member.id) {
            let age = last.begun.elapsed();
            let ended = last.result.clone().now_or_never();
            let Some(result) = ended.filter(|_| age >= INTERVAL) else { return last.clone() };
            zone = zone_after(&result, last.zone.clone());
            was_silent = age < 2 * TIMEOUT && result == InquiryResult::Silent;
        }
        let client = vantage.own();
        let asked = member.clone();
        let task = match vantage.member() {
            Some(own) => tokio::task::spawn_blocking(move || own.inquire(&asked, TIMEOUT)),
            None => tokio::spawn(async move { ServingMember(&client).inquire(asked.id).await }),
        };
        let result = task.map(|result| result.unwrap_or(InquiryResult::Silent)).boxed().shared();
        let inquiry = Inquiry { begun: Instant::now(), result, was_silent, zone };
        all.insert(member.id, inquiry.clone());
        inquiry
    }
}

fn zone_after(result: &InquiryResult, before: Option<String>) -> Option<String> {
    if let InquiryResult::Profile(profile) = result { profile.zone.clone() } else { before }
}

/// Each inquiry costs a connection.
const INTERVAL: Duration = Duration::from_secs(1);

/// Enough for a handshake over a slow link.
const TIMEOUT: Duration = Duration::from_secs(4);

/// How long a caller waits for a member, and for one that was silent before.
const FIRST_WAIT: Duration = Duration::from_secs(3);
const REPEATED_WAIT: Duration = Duration::from_millis(300);
