//! The field numbers of the v2 store's messages. Its trees are deeper than `prost` decodes.

use bytes::Bytes;
use quorate_types::codec::{Output, Record, proto_message, proto_struct};
use quorate_types::proto_fields;

use crate::{Limits, V2Event, V2Node, V2Read, V2Response, V2Ttl, V2Update, V2Wait};

proto_struct! {
    V2Read { 1: path, 2: recursive, 3: serializable }
    V2Wait { 1: path, 2: recursive, 3: index }
    V2Response { 1: header, 2: index, 3: event }
    V2Update { 1: index, 2: event, 3: next }
    V2Event { 1: action, 2: node, 3: prev_node, 4: is_refresh }
}

proto_message!(V2Ttl);

impl Record for V2Node {
    fn write_fields(&self, out: &mut Output<'_>) {
        let Self { path, value, is_dir, created_index, modified_index, ttl, nodes } = self;
        out.field(1, path);
        out.field(2, value);
        out.field(3, is_dir);
        out.field(4, created_index);
        out.field(5, modified_index);
        out.field(6, ttl);
        out.field(7, nodes);
    }

    fn read_fields(input: Bytes) -> Option<Self> {
        read_node(input, Limits::V2_DEPTH_MAX)
    }
}

fn read_node(input: Bytes, depth_left: usize) -> Option<V2Node> {
    proto_fields! {
        input => 1: path, 2: value, 3: is_dir, 4: created_index, 5: modified_index, 6: ttl, 7: below
    }
    let below: Vec<Bytes> = below;
    let mut nodes = Vec::new();
    for node in below {
        nodes.push(read_node(node, depth_left.checked_sub(1)?)?);
    }
    Some(V2Node { path, value, is_dir, created_index, modified_index, ttl, nodes })
}
