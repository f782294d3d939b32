//! The table of `docs/guide/src/lists.md`: a call reads as many rows in a store of ten times the
//! size, and writes as much to the log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate::api::{SortOrder, SortTarget};
use quorate::history::Keys;
use quorate::recipes::{Jobs, Mutex, PriorityQueue, Queue, Session};
use quorate::typed::{FeedUpdate, Indexed, PageQuery};
use quorate::{Client, Config, Error, MemoryData, Node, Range, Watch, put};

use super::counting::measure;
use super::direct::DirectBackend;
use super::subject::{KINDS, Kind};

/// A store with `count` of everything.
struct Filled {
    db: Client,
    backend: Arc<DirectBackend>,
    count: u32,
    /// A revision after which each row has changed.
    old: i64,
    /// The rows and the bytes of log of each call.
    costs: BTreeMap<String, [u64; 2]>,
}

fn name(number: u32) -> String {
    format!("{number:06}")
}

fn guests(db: &Client) -> Indexed<u32> {
    let all = db.typed::<u32>("guests/all/").indexed("guests/by/").expect(WORKS);
    let all = all.index("state", |_| "waiting".to_owned()).unique("code", |number| name(*number));
    all.sorted_index("since", |number| *number)
}

impl Filled {
    fn new(kind: Kind, node: &Node, count: u32) -> Self {
        let (db, backend) = DirectBackend::open(kind, node);
        let first = db.put("quiet", "first").wait().expect(WORKS).header.revision;
        let mut filled = Self { db, backend, count, old: first, costs: BTreeMap::new() };
        let db = &filled.db;
        let all = guests(db);
        let jobs = Jobs::<u32>::json(db, "jobs");
        all.ready().wait().expect(WORKS);
        for number in 0..count {
            let adding = db.transact(async |tx| {
                tx.write(put(format!("rows/{}", name(number)), "old"));
                tx.write(put(format!("locks/{}/1", name(number)), ""));
                tx.enqueue(&jobs, &number)?;
                tx.put(&all, &name(number), &number).await
            });
            filled.old = adding.wait().expect(WORKS).revision;
            Queue::new(db, "queue").add("item").wait().expect(WORKS);
            PriorityQueue::new(db, "ranked").add(number % 3, "item").wait().expect(WORKS);
        }
        for number in 0..count {
            db.put(format!("rows/{}", name(number)), "new").wait().expect(WORKS);
        }
        db.put("quiet", "second").wait().expect(WORKS);
        all.ready().wait().expect(WORKS);
        filled.backend.subject.lock().expect(WORKS).flush();
        filled
    }

    /// Notes the cost of a call, which returns the size of its response.
    fn note(
        &mut self,
        what: &str,
        size: usize,
        call: impl FnOnce(&Client) -> Result<usize, Error>,
    ) {
        let logged = || self.backend.traffic.lock().expect(WORKS).log_size;
        let before = logged();
        let (found, cost) = measure(|| call(&self.db));
        assert_eq!(found.expect(WORKS), size, "{what}");
        let costs = [cost.read + cost.skipped + cost.written, logged() - before];
        assert!(self.costs.insert(what.to_owned(), costs).is_none());
    }

    fn read_ranges(&mut self) {
        let rows = Range::prefix("rows/");
        self.note("get of a prefix", 1, |db| Ok(db.get(rows.clone()).wait()?.iter().len()));
        for order in [SortOrder::None, SortOrder::Ascend, SortOrder::Descend] {
            let sorted = rows.clone().sort(SortTarget::Key, order);
            let page = sorted.clone().limit(20);
            for (what, range) in [
                ("page", page.clone()),
                ("old page", page.clone().revision(self.old)),
                ("filtered page", page.clone().min_mod_revision(self.old)),
            ] {
                self.note(&format!("{what}, {order:?}"), 20, |db| Ok(db.list(range).wait()?.len()));
            }
            self.note(&format!("scan, {order:?}"), 20, |db| Ok(db.scan(sorted).take(20).count()));
        }
    }

    fn read_pages(&mut self) {
        let middle = name(self.count / 2);
        for (order, query) in [("first", PageQuery::first(20)), ("last", PageQuery::last(20))] {
            let ten = &middle[..5];
            for (what, size, query) in [
                ("all", 20, query.clone()),
                ("cursor", 20, query.clone().after(&middle)),
                ("prefix", 10, query.clone().prefix(ten)),
                ("names", 20, query.clone().names(..&*middle)),
            ] {
                self.note(&format!("page, {what}, {order}"), size, |db| {
                    Ok(guests(db).page(query.clone()).wait()?.entries.len())
                });
                self.note(&format!("find, {what}, {order}"), size, |db| {
                    Ok(guests(db).find("state", "waiting", query).wait()?.entries.len())
                });
            }
            self.note(&format!("find_range, {order}"), 20, |db| {
                Ok(guests(db).find_range("since", .., query).wait()?.entries.len())
            });
        }
        self.note("find_one", 1, |db| {
            Ok(guests(db).find_one("code", &middle).wait()?.iter().len())
        });
        self.note("follow_prefix", 11, |db| {
            let feed = guests(db).follow_prefix(&middle[..5]);
            Ok(feed.take_while(|update| !matches!(update, Ok(FeedUpdate::Reached { .. }))).count())
        });
    }

    fn read_in_transactions(&mut self) {
        for (order, query) in
            [(SortOrder::Ascend, PageQuery::first(5)), (SortOrder::Descend, PageQuery::last(5))]
        {
            for way in ["read_range", "page", "find_page", "find_range_page"] {
                self.note(&format!("tx.{way}, {order:?}"), 5, |db| {
                    let all = guests(db);
                    let reading = db.transact(async |tx| {
                        tx.write(put("done", ""));
                        let query = query.clone();
                        let page = match way {
                            "page" => tx.page(&all, query).await?,
                            "find_page" => tx.find_page(&all, "state", "waiting", query).await?,
                            "find_range_page" => {
                                tx.find_range_page(&all, "since", .., query).await?
                            }
                            _ => {
                                let rows = Range::prefix("rows/").sort(SortTarget::Key, order);
                                return Ok(tx.read_range(rows.limit(5)).await?.len());
                            }
                        };
                        Ok::<_, Error>(page.values.len())
                    });
                    Ok(reading.wait()?.value)
                });
            }
        }
    }

    fn read_history(&mut self) {
        self.note("history of a key", 2, |db| Ok(db.history(Keys::key("quiet")).count()));
        self.note("watch of a key from an old revision", 2, |db| {
            Ok(db.watch(Watch::key("quiet").from_revision(2)).wait()?.into_events().take(2).count())
        });
        let now = self.db.put("rows/last", "").wait().expect(WORKS).header.revision;
        self.note("diff of few changes", 1, |db| {
            Ok(db.diff(Keys::prefix("rows/"), now - 1, now).count())
        });
        self.note("diff of few keys", 1, |db| Ok(db.diff(Keys::key("quiet"), 2, now).count()));
    }

    fn use_recipes(&mut self) {
        self.note("take", 1, |db| Ok(Queue::new(db, "queue").try_take().wait()?.iter().len()));
        self.note("take by priority", 1, |db| {
            Ok(PriorityQueue::new(db, "ranked").try_take().wait()?.iter().len())
        });
        let jobs = Jobs::<u32>::json(&self.db, "jobs");
        let mut listed = Vec::new();
        self.note("list of jobs", 20, |_| {
            listed = jobs.list("", 20).wait()?;
            Ok(listed.len())
        });
        self.note("status of a job", 1, |_| Ok(jobs.status(&listed[0].id).wait()?.iter().len()));
        self.note("dead jobs", 0, |_| Ok(jobs.dead("", 20).wait()?.len()));
        self.note("a job from enqueue to acknowledge", 1, |_| {
            jobs.enqueue(&0).wait()?;
            let job = jobs.claim_within(Duration::ZERO).wait()?.expect("jobs are ready");
            job.acknowledge().wait().map(|_| 1)
        });
        let session = Session::start(&self.db, Duration::from_mins(10)).wait().expect(WORKS);
        self.note("a free lock", 1, |_| {
            Mutex::new(&session, "locks/own").lock().wait()?.unlock().wait().map(|_| 1)
        });
    }
}

#[test]
fn a_call_costs_the_same_in_a_store_of_ten_times_the_size() {
    let node = Node::open(Config::in_memory(&MemoryData::new())).expect(WORKS);
    for kind in KINDS {
        let [small, large] = [200, 2_000].map(|count| {
            let mut filled = Filled::new(kind, &node, count);
            filled.read_ranges();
            filled.read_pages();
            filled.read_in_transactions();
            filled.read_history();
            filled.use_recipes();
            filled.costs
        });
        let mut grown = Vec::new();
        for ((what, small), large) in small.into_iter().zip(large.into_values()) {
            eprintln!("{kind:?}, {what}: {small:?} and {large:?}");
            if small.iter().zip(large).any(|(small, large)| large > small + small / 4 + 10) {
                grown.push(what);
            }
        }
        assert_eq!(grown, [""; 0], "{kind:?}");
    }
}

const WORKS: &str = "the store serves each call";
