//! Pages within transactions. A change conflicts just if it is within what decides the page.

use std::cell::Cell;
use std::collections::BTreeSet;

use quorate::api::{SortOrder, SortTarget};
use quorate::recipes::AsyncTransaction;
use quorate::typed::{Indexed, PageQuery};
use quorate::{Client, Range, put};
use tokio::try_join;

use crate::caller::{Caller, Tried};
use crate::platform::{chance, ensure, pick};

/// A way to read the numbers in their order.
#[derive(Clone, Copy, Debug)]
enum PageWay {
    Keys,
    Names,
    OneTerm,
    Terms,
    UniqueTerms,
}

const WAYS: [PageWay; 5] =
    [PageWay::Keys, PageWay::Names, PageWay::OneTerm, PageWay::Terms, PageWay::UniqueTerms];

fn numbers(db: &Client) -> Tried<Indexed<u32>> {
    let all = db.typed::<u32>("numbers/").indexed("by/")?.index("all", |_| "all".to_owned());
    Ok(all.sorted_index("n", |number| *number).sorted_unique("u", |number| *number))
}

fn name(number: u32) -> String {
    format!("{number:02}")
}

impl PageWay {
    async fn read(
        self,
        (all, tx): (&Indexed<u32>, &AsyncTransaction),
        is_backward: bool,
        limit: u32,
    ) -> Tried<Vec<u32>> {
        let query = if is_backward { PageQuery::last(limit) } else { PageQuery::first(limit) };
        let page = match self {
            Self::Keys => {
                let order = if is_backward { SortOrder::Descend } else { SortOrder::Ascend };
                let range = Range::prefix("numbers/").sort(SortTarget::Key, order);
                let found = tx.read_range(range.limit(limit.into())).await?;
                let number = |value: &[u8]| String::from_utf8_lossy(value).parse().unwrap_or(0);
                return Ok(found.iter().map(|(_, value)| number(value)).collect());
            }
            Self::Names => tx.page(all, query).await?,
            Self::OneTerm => tx.find_page(all, "all", "all", query).await?,
            Self::Terms => tx.find_range_page(all, "n", .., query).await?,
            Self::UniqueTerms => tx.find_range_page(all, "u", .., query).await?,
        };
        let is_full = page.values.len() == limit as usize;
        ensure(page.next.is_some() == is_full, "just a full page has a next one", &page);
        Ok(page.values.into_iter().map(|(_, number)| number).collect())
    }
}

/// Creates or deletes one value between the read of a page and its commit: before the page, at its
/// ends, within it, and beyond it.
pub(in super::super) async fn meet_phantoms(me: &Caller) -> Tried {
    let all = numbers(&me.own)?;
    let mut model = BTreeSet::from([10, 20, 30, 40]);
    for number in &model {
        all.put(&name(*number), number).await?;
    }
    all.ready().await?;
    for _ in 0..12 {
        let way = pick(&WAYS);
        let is_backward = chance(50);
        let limit = pick(&[1, 2, 2, 3, 9]);
        let changed = pick(&[5, 10, 15, 20, 25, 30, 35, 40, 45]);
        let page_of = |model: &BTreeSet<u32>| -> Vec<u32> {
            match is_backward {
                true => model.iter().rev().take(limit as usize).copied().collect(),
                false => model.iter().take(limit as usize).copied().collect(),
            }
        };
        let before = page_of(&model);
        let existed = model.remove(&changed);
        model.extend((!existed).then_some(changed));
        let runs = Cell::new(0);
        let is_changed = Cell::new(false);
        let reading = me.own.transact(async |tx| {
            let found = way.read((&all, tx), is_backward, limit).await?;
            runs.set(runs.get() + 1);
            match is_changed.replace(true) {
                true => {}
                false if existed => drop(all.delete(&name(changed)).await?),
                false => drop(all.put(&name(changed), &changed).await?),
            }
            tx.write(put("done", ""));
            Tried::Ok(found)
        });
        let found = reading.await?.value;
        let case = (way, is_backward, limit, changed, &model);
        ensure(found == page_of(&model), "a page in a transaction is serializable", (&found, case));
        let is_exact = runs.get() == 1 + u32::from(found != before);
        me.expect(is_exact, "a change beyond a page is no conflict", (runs.get(), case));
    }
    Ok(())
}

/// Lets several callers take the first or the last value at once.
pub(in super::super) async fn serve_a_list(me: &Caller) -> Tried {
    let all = numbers(&me.own)?;
    let filling = me.own.transact(async |tx| {
        for number in 0..14 {
            tx.put(&all, &name(number), &number).await?;
        }
        Tried::Ok(())
    });
    filling.await?;
    let way = pick(&WAYS);
    let is_backward = chance(50);
    let serve = async || {
        let mut served = Vec::new();
        for _ in 0..3 {
            let serving = me.own.transact(async |tx| {
                let first = way.read((&all, tx), is_backward, 1).await?[0];
                tx.delete(&all, &name(first)).await?;
                Tried::Ok(first)
            });
            let done = serving.await?;
            served.push((done.revision, done.value));
        }
        Tried::Ok(served)
    };
    let served = try_join!(serve(), serve(), serve(), serve())?;
    let mut served = [served.0, served.1, served.2, served.3].concat();
    served.sort_unstable();
    let due = (0..12).map(|count| if is_backward { 13 - count } else { count });
    let is_in_order = served.iter().map(|(_, number)| *number).eq(due);
    ensure(is_in_order, "a waiting list is served in its order", (way, served));
    Ok(())
}
