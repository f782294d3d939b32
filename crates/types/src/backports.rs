//! Calls that `std` offers only after the oldest Rust that Quorate supports. Applications must not
//! use them.

use std::collections::{BTreeMap, VecDeque};

/// Removes and returns the first item if it is wanted.
pub fn pop_front_if<T>(queue: &mut VecDeque<T>, is_wanted: impl FnOnce(&T) -> bool) -> Option<T> {
    if is_wanted(queue.front()?) { queue.pop_front() } else { None }
}

/// Removes and returns the wanted entries, in the order of their keys.
pub fn extract_if<K: Ord + Copy, V>(
    map: &mut BTreeMap<K, V>,
    mut is_wanted: impl FnMut(&K, &V) -> bool,
) -> Vec<(K, V)> {
    let wanted = map.iter().filter(|(key, value)| is_wanted(key, value));
    let keys: Vec<K> = wanted.map(|(key, _)| *key).collect();
    keys.iter().filter_map(|key| map.remove_entry(key)).collect()
}

/// Returns the size of the longest start of a text that has at most `size_max` bytes.
pub fn floor_char_boundary(text: &str, size_max: usize) -> usize {
    (0..=size_max.min(text.len())).rfind(|end| text.is_char_boundary(*end)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_wanted_items_are_removed() {
        let mut queue = VecDeque::from([1, 2, 1]);
        assert_eq!([(); 2].map(|()| pop_front_if(&mut queue, |it| *it == 1)), [Some(1), None]);
        assert_eq!(queue, [2, 1]);
        let mut map = BTreeMap::from([(3, 'a'), (2, 'b'), (1, 'a')]);
        assert_eq!(extract_if(&mut map, |_, it| *it == 'a'), [(1, 'a'), (3, 'a')]);
        assert_eq!(map, BTreeMap::from([(2, 'b')]));
    }

    #[test]
    fn a_text_is_cut_between_characters() {
        let ends = [0, 1, 2, 3, 4, usize::MAX].map(|size| floor_char_boundary("a€", size));
        assert_eq!(ends, [0, 1, 1, 1, 4, 4]);
    }
}
