//! Writers with and without the indexes, one after the other, so that a map knows each result.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};

use quorate::auth::Access;
use quorate::recipes::{AsyncTransaction, RecipeError};
use quorate::typed::{Indexed, Page, PageQuery};
use quorate::{Client, Error, Range, delete_prefix, put};
use serde::{Deserialize, Serialize};

use super::{TERMS, is_taken};
use crate::caller::{Caller, Tried, is_refused};
use crate::platform::{chance, ensure, millis, pick, random, secs};
use crate::unreliable::UnreliableBackend;

#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
struct Article {
    code: String,
    sizes: [i64; 2],
}

type Articles = BTreeMap<String, Article>;

/// A query with its direction, and the start of the names that it wants.
#[derive(Debug)]
struct ArticleSearch {
    terms: ArticleTerms,
    is_backward: bool,
    prefix: &'static str,
}

/// Selects a code in one of two indexes, or a range of sizes.
#[derive(Debug)]
enum ArticleTerms {
    Code(&'static str, String),
    Sizes((Bound<i64>, Bound<i64>)),
}

fn articles(db: &Client) -> Tried<Indexed<Article>> {
    let all = db.typed::<Article>("all/").indexed("by/")?;
    let all = all.unique("code", |it| it.code.clone()).index("code/s", |it| it.code.clone());
    Ok(all.sorted_index("size", |it| it.sizes.map(|size| (size, Reverse(it.code.clone())))))
}

fn draw() -> Article {
    Article { code: pick(&TERMS[..4]).to_owned(), sizes: [pick(&SIZES), pick(&SIZES)] }
}

impl ArticleSearch {
    fn near(article: &Article) -> Self {
        let bound = |it| pick(&[Bound::Included(it), Bound::Excluded(it), Bound::Unbounded]);
        let [one, other] = article.sizes;
        let terms = match chance(50) {
            true => ArticleTerms::Code(pick(&["code", "code/s"]), article.code.clone()),
            false => ArticleTerms::Sizes((bound(one.min(other)), bound(one.max(other)))),
        };
        Self { terms, is_backward: chance(40), prefix: pick(&["", "", "", "a", "a/"]) }
    }

    fn query(&self, limit: u32) -> PageQuery {
        let query = if self.is_backward { PageQuery::last(limit) } else { PageQuery::first(limit) };
        query.prefix(self.prefix)
    }

    async fn page(&self, all: &Indexed<Article>, query: PageQuery) -> Tried<Page<Article>> {
        match &self.terms {
            ArticleTerms::Code(index, code) => all.find(index, code, query).await,
            ArticleTerms::Sizes(range) => all.find_range("size", *range, query).await,
        }
    }

    /// Reads all values, at once or in pages.
    async fn read(&self, db: &Client, tx: &AsyncTransaction) -> Tried<Vec<(String, Article)>> {
        let all = articles(db)?;
        if !self.is_backward && self.prefix.is_empty() && chance(50) {
            return match &self.terms {
                ArticleTerms::Code(index, code) => tx.find(&all, index, code).await,
                ArticleTerms::Sizes(range) => tx.find_range(&all, "size", *range).await,
            };
        }
        let mut found = Vec::new();
        let mut next = Some(self.query(pick(&[u32::MAX, 1, 1, 2])));
        while let Some(query) = next.filter(|_| found.len() <= TERMS.len()) {
            let page = match &self.terms {
                ArticleTerms::Code(index, code) => tx.find_page(&all, index, code, query).await?,
                ArticleTerms::Sizes(range) => {
                    tx.find_range_page(&all, "size", *range, query).await?
                }
            };
            found.extend(page.values);
            next = page.next;
        }
        Ok(found)
    }

    fn check(&self, found: &[(String, Article)], model: &Articles, promise: &'static str) {
        let first = |it: &Article| match &self.terms {
            ArticleTerms::Code(_, code) => (it.code == *code).then_some(0),
            ArticleTerms::Sizes(range) => {
                let sizes = it.sizes.into_iter().filter(|it| range.contains(it));
                if self.is_backward { sizes.max() } else { sizes.min() }
            }
        };
        let mut due = Vec::from_iter(model.clone());
        due.retain(|(name, article)| name.starts_with(self.prefix) && first(article).is_some());
        due.sort_by_key(|it| (first(&it.1), Reverse(it.1.code.clone())));
        if self.is_backward {
            due.reverse();
        }
        ensure(found == due, promise, (self, found, &due));
    }
}

pub(in super::super) async fn follow_model(me: &Caller) -> Tried {
    // Other writes overtake those of a distant keeper. A mere reader leaves all marks.
    let (far, _) = UnreliableBackend::at_distance(&me.own, millis(15));
    let reader = me.own.restricted_to("", Access::Read);
    let model = RefCell::new(Articles::new());
    for _ in 0..8 {
        write(&me.own, &model, &draw()).await?;
        let article = draw();
        let search = ArticleSearch::near(&article);
        let change = async || write(&me.own, &model, &article).await;
        if chance(40) {
            let is_first = Cell::new(true);
            let finding = me.own.transact(async |tx| {
                let found = search.read(&me.own, tx).await?;
                if is_first.take() {
                    change().await?;
                }
                tx.write(put("found", ""));
                Tried::Ok(found)
            });
            let found = finding.await?.value;
            search.check(&found, &model.borrow(), "a find in a transaction is serializable");
            continue;
        }
        let all = articles(pick(&[&far, &reader]))?;
        let limit = pick(&[1, 1, 2, 9]);
        let before = model.borrow().clone();
        let mut page = search.page(&all, search.query(limit)).await?;
        change().await?;
        let mut found = Vec::new();
        loop {
            let count = page.entries.len() as u32;
            let is_full = count == limit || (count < limit && page.next.is_none());
            ensure(is_full, "each page but the last has the size of its query", (limit, &page));
            found.extend(page.entries.into_iter().map(|it| (it.name, it.value)));
            let Some(next) = page.next.filter(|_| found.len() <= before.len()) else { break };
            page = search.page(&all, next).await?;
        }
        search.check(&found, &before, "the pages of a query have its values at one revision");
        if chance(10) {
            let without = me.own.typed::<Article>("all/").indexed("by/")?;
            let dropped = without.drop_index(pick(&["code", "size"])).await;
            is_refused(dropped, super::is_invalid)?;
        }
    }
    settle(me, &model.take()).await
}

/// Commits some changes. The last one is mostly a put of `last`.
async fn write(db: &Client, model: &RefCell<Articles>, last: &Article) -> Tried {
    let (all, plain) = (articles(db)?, db.typed::<Article>("all/"));
    let writing = db.transact(async |tx| {
        let mut model = model.borrow().clone();
        // A put without the index gets its mark only with the commit.
        let mut is_checked = true;
        if chance(5) {
            tx.write(delete_prefix("all/a"));
            model.retain(|name, _| !name.starts_with('a'));
        }
        let others = pick(&[0, 0, 0, 2]);
        for article in (0..others).map(|_| draw()).chain([last.clone()]) {
            let name = pick(&TERMS);
            let has_index = chance(50);
            if chance(20) {
                match has_index {
                    true => tx.delete(&all, name).await?,
                    false => tx.delete(&plain, name).await?,
                }
                model.remove(name);
                continue;
            }
            if has_index {
                let has_code = |it: &Article| it.code == article.code;
                let is_due = model.values().any(has_code) && !model.get(name).is_some_and(has_code);
                let has_failed = is_refused(tx.put(&all, name, &article).await, is_taken)?;
                let is_right = has_failed == is_due || (is_due && !is_checked);
                ensure(is_right, UNIQUE, (name, &article, has_failed, &model));
                if has_failed {
                    continue;
                }
            } else {
                tx.put(&plain, name, &article).await?;
                is_checked = false;
            }
            model.insert(name.to_owned(), article);
        }
        if others > 0 {
            let search = ArticleSearch::near(last);
            search.check(&search.read(db, tx).await?, &model, "a transaction reads its own writes");
        }
        Tried::Ok(model)
    });
    model.replace(writing.await?.value);
    Ok(())
}

async fn settle(me: &Caller, model: &Articles) -> Tried {
    let all = articles(&me.own)?;
    let duplicates = model.len() - BTreeSet::from_iter(model.values().map(|it| &it.code)).len();
    let has_settled = async || {
        let status = all.index_status().await?;
        let marks = me.own.list(Range::prefix("by/%index/marks/")).await?;
        Ok(marks.is_empty() && status[0].duplicates.len() == duplicates)
    };
    me.until(secs(8), "marks become entries or known duplicates", has_settled).await?;
    let terms = ArticleTerms::Sizes((Bound::Unbounded, Bound::Unbounded));
    let search = ArticleSearch { terms, is_backward: chance(50), prefix: "" };
    let found = me.own.transact(async |tx| search.read(&me.own, tx).await).await?.value;
    search.check(&found, model, COMPLETE);
    clear(&me.own).await
}

/// Ends the work of the keepers, and keeps snapshots small.
async fn clear(db: &Client) -> Tried {
    db.txn().then(delete_prefix("all/")).then(delete_prefix("by/")).commit().await.map(drop)
}

/// Has more values than one step of a build takes, and then perhaps more marks than a query reads.
pub(in super::super) async fn build(me: &Caller) -> Tried {
    let db = &me.own;
    let all = db.typed::<Option<u32>>("all/").indexed("by/")?.sorted_unique("n", |it| *it);
    let mut revisions = Vec::new();
    let mut last = 0;
    for count in [pick(&[256, 257, 520]), pick(&[0, 0, 0, 270, 1_010])] {
        let first = last;
        last += count;
        // Only those near the end of a step have a term.
        let term = |it: u32| (it % 256 < 6 || it % 256 > 250 || it + 3 > last).then_some(it);
        let mut revision = 0;
        for part in Vec::from_iter(first..last).chunks(1_000) {
            let filling = db.transact(async |tx| {
                for number in part {
                    tx.put(&db.typed("all/"), &format!("{number:04}"), &term(*number)).await?;
                }
                Tried::Ok(())
            });
            revision = filling.await?.revision;
        }
        let due = Vec::from_iter((first..last).filter_map(term));
        revisions.push((revision, due.clone()));
        let way = random(0..3);
        let finds = async || {
            if way == 0 && first > 0 {
                let has_failed = is_refused(all.put("x", &Some(last - 1)).await, is_taken)?;
                ensure(has_failed, UNIQUE, last);
            } else if way == 0 {
                all.ready().await?;
                let status = all.index_status().await?.remove(0);
                let is_built = status.is_ready && status.visited.is_none();
                ensure(is_built, "an index is ready after its build", status);
            }
            let found: Vec<u32> = if way == 1 {
                let found = db.transact(async |tx| tx.find_range(&all, "n", first..).await).await?;
                found.value.into_iter().filter_map(|it| it.1).collect()
            } else {
                let page = all.find_range("n", first.., PageQuery::all()).await?;
                page.entries.into_iter().filter_map(|it| it.value).collect()
            };
            ensure(found == due, COMPLETE, (way, found, &due));
            Ok(())
        };
        let waits = |it: &Error| matches!(it, Error::Recipe(RecipeError::IndexNotReady { .. }));
        me.until(secs(40), COMPLETE, async || Ok(!is_refused(finds().await, waits)?)).await?;
    }
    let (revision, due) = revisions.remove(0);
    let page = all.find_range("n", .., PageQuery::first(20).revision(revision)).await?;
    let is_whole = page.entries.iter().filter_map(|it| it.value).eq(due.into_iter().take(20));
    ensure(is_whole, "a query before the build reads all values", page);
    let later = db.typed::<Option<u32>>("all/").indexed("by/")?;
    let status = later.index_status().await?;
    let is_listed = matches!(&status[..], [it] if it.name == "n" && !it.is_declared);
    ensure(is_listed, "the status lists a forgotten index", status);
    clear(db).await
}

/// Their terms differ in sign and length, and some end with the greatest byte.
const SIZES: [i64; 7] = [i64::MIN, -256, -2, -1, 0, 255, 256];
const COMPLETE: &str = "a query is complete beside writers that lack its index";
const UNIQUE: &str = "a put fails just if its new unique term is taken";
