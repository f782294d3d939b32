use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone, Debug)]
enum Step {
    Put(u16, u8),
    /// Many keys in ascending order.
    Fill(u16, u16),
    /// Keys in any order, some of them twice.
    Group(Vec<u16>),
    Delete(u16),
    DeleteRange(u16, Option<u16>),
    /// A copy that must not change any more.
    Copy,
}

fn step() -> impl Strategy<Value = Step> {
    let key = 0..2_000_u16;
    prop_oneof![
        8 => (key.clone(), any::<u8>()).prop_map(|(key, value)| Step::Put(key, value)),
        2 => (key.clone(), 1..500_u16).prop_map(|(key, count)| Step::Fill(key, count)),
        4 => (key.clone(), prop::collection::vec(0..99_u16, 0..200))
            .prop_map(|(first, all)| Step::Group(all.iter().map(|it| first + it).collect())),
        4 => key.clone().prop_map(Step::Delete),
        2 => (key.clone(), prop::option::of(key))
            .prop_map(|(start, end)| Step::DeleteRange(start, end)),
        1 => Just(Step::Copy),
    ]
}

fn key(number: u16) -> Vec<u8> {
    format!("{number}").into_bytes()
}

impl BTree {
    /// Checks everything that the tree relies on.
    fn check(&self) {
        fn check(child: &Child, low: Option<&[u8]>, high: Option<&[u8]>) -> usize {
            assert_eq!(child.size, child.node.size());
            match &*child.node {
                BTreeNode::Leaf(leaf) => {
                    assert_eq!(leaf.keys.len(), leaf.values.len());
                    let keys: Vec<&[u8]> =
                        (0..leaf.keys.len()).map(|it| leaf.keys.get(it)).collect();
                    assert!(keys.is_sorted_by(|a, b| a < b), "{keys:?}");
                    assert!(keys.first().is_none_or(|first| low.is_none_or(|low| *first >= low)));
                    assert!(keys.last().is_none_or(|last| high.is_none_or(|high| *last < high)));
                    0
                }
                BTreeNode::Branch(branch) => {
                    assert_eq!(branch.bounds.len(), branch.children.len());
                    assert!((1..=ENTRIES_MAX).contains(&branch.children.len()));
                    let bound =
                        |index| (index < branch.bounds.len()).then(|| branch.bounds.get(index));
                    let depths = branch.children.iter().enumerate().map(|(index, child)| {
                        assert!(child.size.rows > 0, "an empty child stays");
                        let low = if index == 0 { low } else { bound(index) };
                        check(child, low, bound(index + 1).or(high))
                    });
                    let depths: Vec<usize> = depths.collect();
                    assert!(depths.iter().all(|depth| *depth == depths[0]), "{depths:?}");
                    depths[0] + 1
                }
            }
        }
        check(&self.root, None, None);
    }

    fn content(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.rows(0..u64::MAX).map(|(key, value)| (key.to_vec(), value.parts().concat())).collect()
    }
}

fn put_all(btree: &mut BTree, model: &mut Model, numbers: impl Iterator<Item = u16>) {
    let rows: Vec<_> = numbers.map(key).zip((0..).map(key)).collect();
    let slices: Vec<_> = rows.iter().map(|(key, value)| (&key[..], &value[..])).collect();
    slices.chunks(group::GROUP_MAX).for_each(|rows| btree.put_all(rows));
    model.extend(rows);
}

fn run(steps: &[Step]) {
    let mut btree = BTree::default();
    let mut model = Model::new();
    let mut copies = Vec::new();
    for step in steps {
        match step {
            Step::Put(number, value) => {
                let value = vec![*value; usize::from(*value)];
                btree.put(&key(*number), &value);
                model.insert(key(*number), value);
            }
            Step::Fill(first, count) => put_all(&mut btree, &mut model, *first..first + count),
            Step::Group(numbers) => put_all(&mut btree, &mut model, numbers.iter().copied()),
            Step::Delete(number) => {
                btree.delete(&key(*number));
                model.remove(&key(*number));
            }
            Step::DeleteRange(start, end) => {
                let end = end.map(|end| Bytes::from(key(end)));
                let range = KeyRange { start: key(*start).into(), end };
                btree.delete_range(&range);
                model.retain(|key, _| !range.contains(key));
            }
            Step::Copy => copies.push((btree.clone(), model.clone())),
        }
        btree.check();
    }
    copies.push((btree, model));
    for (btree, model) in copies {
        btree.check();
        let expected: Vec<_> = model.clone().into_iter().collect();
        assert_eq!(btree.content(), expected);
        assert_eq!(btree.size().rows, expected.len() as u64);
        for number in (0..2_000).step_by(97) {
            let key = key(number);
            assert_eq!(btree.get(&key).as_deref(), model.get(&key).map(|value| &value[..]));
            let range = KeyRange { start: key.clone().into(), end: Some(Bytes::from_static(b"7")) };
            let ranks = btree.rank_range(&range);
            let inside: Vec<_> = expected.iter().filter(|(key, _)| range.contains(key)).collect();
            let mut rows: Vec<_> =
                btree.rows_backward(ranks).map(|(key, _)| key.to_vec()).collect();
            rows.reverse();
            assert_eq!(rows, inside.iter().map(|(key, _)| key.clone()).collect::<Vec<_>>());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn a_btree_holds_what_a_map_holds(steps in prop::collection::vec(step(), 1..60)) {
        run(&steps);
    }
}

#[test]
fn ascending_keys_fill_their_nodes() {
    let mut btree = BTree::default();
    (10_000..15_000).for_each(|number| btree.put(&key(number), b""));
    put_all(&mut btree, &mut Model::new(), 15_000..20_000);
    btree.check();
    let leaves = |child: &Child| -> usize {
        fn count(child: &Child) -> usize {
            match &*child.node {
                BTreeNode::Leaf(_) => 1,
                BTreeNode::Branch(branch) => branch.children.iter().map(count).sum(),
            }
        }
        count(child)
    };
    assert_eq!(leaves(&btree.root), 10_000_usize.div_ceil(ENTRIES_MAX));
}

#[test]
fn long_values_are_shared_with_readers() {
    let mut btree = BTree::default();
    btree.put(b"long", &[7; value::COPIED_MAX]);
    let [first, second] = [btree.get(b"long"), btree.get(b"long")].map(Option::unwrap);
    assert_eq!(first.as_ptr(), second.as_ptr());
    btree.put(b"long", b"");
    assert_eq!((first.len(), btree.get(b"long").unwrap().len()), (value::COPIED_MAX, 0));
}
