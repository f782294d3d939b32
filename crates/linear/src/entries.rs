//! The calls and returns of one part of a history, ordered by time.

use std::hash::Hash;

use super::table::StateSet;
use super::{Model, Operation};

/// Data about a part that is computed before the search. Operations get new numbers: first the
/// completed ones, ordered by their calls, then the others, ordered by theirs.
pub(super) struct EntryList {
    /// Position of each operation in the history.
    pub(super) positions: Vec<u32>,
    /// Number of completed operations.
    pub(super) completed: u32,
    /// Calls and returns of the completed operations, oldest first.
    pub(super) entries: Vec<ListEntry>,
    /// Position of the call of each completed operation in `entries`.
    pub(super) call_at: Vec<u32>,
    /// Position of its return.
    pub(super) return_at: Vec<u32>,
    /// Slot of each completed operation; concurrent operations have different slots.
    pub(super) slots: Vec<u32>,
    /// Number of slots.
    pub(super) slot_count: u32,
    /// Whether a completed operation changes nothing.
    pub(super) is_read: Vec<bool>,
    /// A number for each completed operation, equal for operations with the same input and output.
    /// Of two concurrent ones with the same number it is enough to try the one that returned first
    /// before the other.
    pub(super) kinds: Vec<u32>,
    /// For each incomplete operation the first entry after its call.
    pub(super) open_at: Vec<u32>,
    /// For each incomplete operation the last earlier one with the same input. Of two that never
    /// return and do the same, it is enough to try the earlier one first.
    pub(super) twins: Vec<Option<u32>>,
}

/// A call or a return.
#[derive(Clone, Copy)]
pub(super) struct ListEntry {
    pub(super) operation: u32,
    pub(super) is_return: bool,
}

impl EntryList {
    /// Orders the operations at these positions of the history.
    pub(super) fn new<M: Model>(
        model: &M,
        history: &[Operation<M::Input, M::Output>],
        positions: &[u32],
    ) -> Self {
        let at = |position: u32| &history[position as usize];
        let is_read = |position: u32| model.is_read(at(position).input(), at(position).output());
        let (mut completed, mut pending): (Vec<u32>, Vec<u32>) =
            positions.iter().partition(|position| at(**position).return_time().is_some());
        // A read without a response proves nothing.
        pending.retain(|position| !is_read(*position));
        completed.sort_by_key(|position| (at(*position).call_time(), *position));
        pending.sort_by_key(|position| (at(*position).call_time(), *position));
        let mut new = Self {
            completed: completed.len() as u32,
            entries: Vec::with_capacity(2 * completed.len()),
            call_at: vec![0; completed.len()],
            return_at: vec![0; completed.len()],
            slots: vec![0; completed.len()],
            slot_count: 0,
            is_read: completed.iter().map(|position| is_read(*position)).collect(),
            open_at: Vec::with_capacity(pending.len()),
            kinds: kinds(&completed, |position| (at(position).input(), at(position).output())),
            twins: twins(&pending, |position| at(position).input()),
            positions: [completed, pending].concat(),
        };
        // Of events at the same time, calls come first, so the operations count as concurrent.
        let mut moments = Vec::with_capacity(2 * new.positions.len());
        for (operation, position) in (0..).zip(&new.positions) {
            moments.push((at(*position).call_time(), false, operation));
            moments.extend(at(*position).return_time().map(|time| (time, true, operation)));
        }
        moments.sort_unstable();
        new.arrange(&moments);
        new
    }

    fn arrange(&mut self, moments: &[(u64, bool, u32)]) {
        let mut free_slots = Vec::new();
        for &(_, is_return, operation) in moments {
            let number = operation as usize;
            let next = self.entries.len() as u32;
            if operation >= self.completed {
                self.open_at.push(next);
                continue;
            }
            if is_return {
                self.return_at[number] = next;
                free_slots.push(self.slots[number]);
            } else {
                self.call_at[number] = next;
                self.slots[number] = free_slots.pop().unwrap_or_else(|| {
                    self.slot_count += 1;
                    self.slot_count - 1
                });
            }
            self.entries.push(ListEntry { operation, is_return });
        }
    }
}

/// Returns for each of these operations the last earlier one with the same input.
fn twins<T: Eq + Hash>(positions: &[u32], input: impl Fn(u32) -> T) -> Vec<Option<u32>> {
    let kinds = kinds(positions, input);
    let mut latest = vec![None; positions.len()];
    let twin = |(number, kind): (u32, &u32)| latest[*kind as usize].replace(number);
    (0..).zip(&kinds).map(twin).collect()
}

/// Returns numbers from 0 on, equal for equal values.
fn kinds<T: Eq + Hash>(positions: &[u32], of: impl Fn(u32) -> T) -> Vec<u32> {
    let mut states = StateSet::new();
    positions.iter().map(|position| states.number(of(*position)).0).collect()
}

/// The numbers below a count, as a linked list from which a number can be removed and restored in
/// constant time. Removals must be undone in reverse order.
pub(super) struct LinkList {
    next: Vec<u32>,
    previous: Vec<u32>,
}

impl LinkList {
    pub(super) fn new(count: u32) -> Self {
        // The number after the last one represents both ends.
        let next = (1..=count).chain([0]).collect();
        let previous = std::iter::once(count).chain(0..count).collect();
        Self { next, previous }
    }

    /// Returns the first number, or the end.
    pub(super) fn first(&self) -> u32 {
        self.next[self.next.len() - 1]
    }

    /// Returns the number after another, or the end.
    pub(super) fn after(&self, number: u32) -> u32 {
        self.next[number as usize]
    }

    pub(super) fn is_end(&self, number: u32) -> bool {
        number as usize + 1 == self.next.len()
    }

    pub(super) fn take_out(&mut self, number: u32) {
        let next = self.next[number as usize];
        let previous = self.previous[number as usize];
        self.next[previous as usize] = next;
        self.previous[next as usize] = previous;
    }

    pub(super) fn put_back(&mut self, number: u32) {
        let next = self.next[number as usize];
        let previous = self.previous[number as usize];
        self.next[previous as usize] = number;
        self.previous[next as usize] = number;
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Register, RegisterInput, RegisterOutput};
    use super::*;

    fn write(called: u64, value: u32) -> Operation<RegisterInput<u32>, RegisterOutput<u32>> {
        Operation::called(0, called, RegisterInput::Write(value))
    }

    #[test]
    fn slots_are_shared_only_by_operations_that_do_not_overlap() {
        let end = |time, operation: Operation<_, _>| operation.returned(time, RegisterOutput::Done);
        let history = [
            end(4, write(0, 1)),
            end(2, write(1, 2)),
            end(5, write(3, 3)),
            end(5, write(4, 4)),
            write(4, 9),
            write(2, 9),
        ];
        let entries = EntryList::new(&Register::new(0), &history, &[0, 1, 2, 3, 4, 5]);
        assert_eq!(entries.positions, [0, 1, 2, 3, 5, 4]);
        assert_eq!(entries.slots, [0, 1, 1, 2]);
        assert_eq!(entries.slot_count, 3);
        // Calls come before returns of the same time.
        assert_eq!(entries.return_at, [5, 2, 6, 7]);
        assert_eq!(entries.kinds, [0, 1, 2, 3]);
        assert_eq!(entries.open_at, [2, 5]);
        assert_eq!(entries.twins, [None, Some(0)]);
    }

    #[test]
    fn removed_numbers_can_be_restored() {
        let mut links = LinkList::new(4);
        links.take_out(1);
        links.take_out(0);
        links.take_out(3);
        assert_eq!((links.first(), links.is_end(links.after(2))), (2, true));
        for number in [3, 0, 1] {
            links.put_back(number);
        }
        let mut order = vec![links.first()];
        while !links.is_end(links.after(order[order.len() - 1])) {
            order.push(links.after(order[order.len() - 1]));
        }
        assert_eq!(order, [0, 1, 2, 3]);
        let empty = LinkList::new(0);
        assert!(empty.is_end(empty.first()));
    }
}
