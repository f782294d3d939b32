//! Decodes the values of a range, and lets other tasks run meanwhile.

use std::task::{Context, Poll, ready};
use std::time::Duration;

use quorate_kv_api::{KeyValue, RangeResponse};
use quorate_runtime::time_slice::YieldPoint;

use crate::client::base::error::Error;
use crate::client::base::pending::{Pending, Wait};

/// Returns the result that `begin` creates, and to which `add` adds each key.
pub(super) fn decoded<T: 'static>(
    range: Pending<RangeResponse>,
    begin: impl Fn(&RangeResponse) -> T + Send + 'static,
    add: impl Fn(&mut T, KeyValue) -> Result<(), Error> + Send + 'static,
) -> Pending<T> {
    Pending::waiting(Box::new(DecodingWait {
        range,
        found: None,
        count: 0,
        point: YieldPoint::default(),
        begin,
        add,
    }))
}

struct DecodingWait<B, A> {
    range: Pending<RangeResponse>,
    /// Stays whole, because a caller that goes on to block starts over.
    found: Option<RangeResponse>,
    /// The number of keys in the partial result.
    count: usize,
    point: YieldPoint,
    begin: B,
    add: A,
}

impl<T, B, A> Wait<T> for DecodingWait<B, A>
where
    B: Fn(&RangeResponse) -> T + Send,
    A: Fn(&mut T, KeyValue) -> Result<(), Error> + Send,
{
    fn wait(self: Box<Self>) -> Result<T, Error> {
        let Self { range, found, begin, add, .. } = *self;
        at_once(found.map_or_else(|| range.wait(), Ok), begin, add)
    }

    fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<T, Error>> {
        let found = self.found.take().map(Ok).or_else(|| self.range.wait_timeout(timeout))?;
        Some(at_once(found, &self.begin, &self.add))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<T, Error>> {
        self.range.poll_result(context).map(|found| at_once(found, &self.begin, &self.add))
    }

    fn poll_into(
        &mut self,
        partial: &mut Option<Box<T>>,
        context: &mut Context<'_>,
    ) -> Poll<Result<T, Error>> {
        let found = match &mut self.found {
            Some(found) => found,
            none => none.insert(ready!(self.range.poll_result(context))?),
        };
        let mut result = partial.take().unwrap_or_else(|| Box::new((self.begin)(found)));
        for kv in &found.kvs[self.count..] {
            if self.point.poll(context).is_pending() {
                *partial = Some(result);
                return Poll::Pending;
            }
            (self.add)(&mut result, kv.clone())?;
            self.count += 1;
        }
        Poll::Ready(Ok(*result))
    }
}

fn at_once<T>(
    found: Result<RangeResponse, Error>,
    begin: impl Fn(&RangeResponse) -> T,
    add: impl Fn(&mut T, KeyValue) -> Result<(), Error>,
) -> Result<T, Error> {
    let found = found?;
    let mut result = begin(&found);
    found.kvs.into_iter().try_for_each(|kv| add(&mut result, kv))?;
    Ok(result)
}
