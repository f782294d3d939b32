//! The encoding of the v2 store's results. Its trees are deeper than `prost` decodes.

use bytes::Bytes;
use quorate_types::positional::{Wire, wire_message, wire_struct};

use crate::{Limits, V2Event, V2Node, V2Response, V2Ttl};

wire_struct! {
    V2Response { header, index, event }
    V2Event { action, node, prev_node, is_refresh }
}

wire_message!(V2Ttl);

impl Wire for V2Node {
    fn put(&self, out: &mut Vec<u8>) {
        let Self { path, value, is_dir, created_index, modified_index, ttl, nodes } = self;
        path.put(out);
        value.put(out);
        (*is_dir, *created_index, *modified_index, *ttl).put(out);
        nodes.put(out);
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        take_node(input, Limits::V2_DEPTH_MAX)
    }
}

fn take_node(input: &mut Bytes, depth_left: usize) -> Option<V2Node> {
    let (path, value) = Wire::take(input)?;
    let (is_dir, created_index, modified_index, ttl) = Wire::take(input)?;
    let mut nodes = Vec::new();
    for _ in 0..u64::take(input)? {
        nodes.push(take_node(input, depth_left.checked_sub(1)?)?);
    }
    Some(V2Node { path, value, is_dir, created_index, modified_index, ttl, nodes })
}
