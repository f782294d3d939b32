//! Divides a large message for its conversion, which takes long and many times its memory.
//!
//! A message is cut between two elements of a list. Fields are in the order of their numbers, both
//! encoded and in JSON. So the text of a piece ends with that list, and the next begins with it.

use bytes::Bytes;
use prost::encoding::{
    DecodeContext, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};
use prost_reflect::{Kind, MessageDescriptor};

/// A part of a message, which is itself a message of the same type.
#[derive(Default)]
pub(super) struct MessagePiece {
    slices: Vec<Bytes>,
    /// How many objects and lists are open at the cut before it.
    objects: usize,
    lists: usize,
}

impl MessagePiece {
    pub(super) fn encoded(&self) -> Bytes {
        self.slices.concat().into()
    }

    /// Appends its `own` JSON to that of the pieces before it.
    pub(super) fn append(&self, own: &str, text: &mut String) -> Result<(), String> {
        let open = text.len().saturating_sub(self.objects + self.lists);
        let is_cut = self.lists == 0 || text.as_bytes()[open..].starts_with(b"]}");
        let elements = own.splitn(self.lists + 1, '[').nth(self.lists).filter(|_| is_cut);
        let elements = elements.ok_or("the fields of the response are out of order")?;
        text.truncate(open);
        text.extend((self.lists > 0).then_some(','));
        text.push_str(elements);
        Ok(())
    }
}

/// Returns the pieces of a large message; `None` if it is small or malformed.
pub(super) fn divide(message: &Bytes, kind: &MessageDescriptor) -> Option<Vec<MessagePiece>> {
    let mut rest = Some(&message[..]).filter(|it| it.len() > PIECE_SIZE)?;
    let mut pieces = vec![MessagePiece::default()];
    // The bytes before `taken` are in the pieces.
    let mut taken = 0;
    let mut last_cut = 0;
    let mut previous = 0;
    while !rest.is_empty() {
        let offset = message.len() - rest.len();
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        let mut body = rest;
        skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
        if std::mem::replace(&mut previous, number) == number && offset - last_cut >= PIECE_SIZE {
            pieces.last_mut()?.slices.push(message.slice(taken..offset));
            pieces.push(MessagePiece { slices: Vec::new(), objects: 1, lists: 1 });
            taken = offset;
            last_cut = offset;
        }
        if body.len() - rest.len() > PIECE_SIZE
            && let Some(field) = kind.get_field(number)
            && let Kind::Message(inner) = field.kind()
            && let Ok(size) = decode_varint(&mut body)
            && let Some(parts) = divide(&message.slice_ref(body.get(..size as usize)?), &inner)
        {
            pieces.last_mut()?.slices.push(message.slice(taken..offset));
            taken = message.len() - rest.len();
            for part in parts {
                if part.lists > 0 {
                    let lists = part.lists + usize::from(field.is_list());
                    pieces.push(MessagePiece {
                        slices: Vec::new(),
                        objects: part.objects + 1,
                        lists,
                    });
                }
                let mut head = Vec::new();
                encode_key(number, wire_type, &mut head);
                encode_varint(part.slices.iter().map(|it| it.len() as u64).sum(), &mut head);
                pieces.last_mut()?.slices.extend([head.into()].into_iter().chain(part.slices));
            }
        }
    }
    pieces.last_mut()?.slices.push(message.slice(taken..));
    Some(pieces)
}

/// Its conversion takes about a millisecond.
const PIECE_SIZE: usize = 32 << 10;

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use quorate_kv_api::{
        DeleteRangeResponse, KeyValue, OpResponse, RangeResponse, ResponseHeader, ResponseOp,
        TxnResponse,
    };

    use super::*;
    use crate::json::schema::JsonMethod;

    #[test]
    fn the_pieces_give_the_text_of_the_whole() {
        let header = ResponseHeader::at(7);
        let kv = |size: usize| KeyValue { value: vec![b'['; size].into(), ..KeyValue::default() };
        let kvs = Vec::from_iter([40_000, 0].into_iter().chain(0..400).map(kv));
        let range = RangeResponse { header, kvs: kvs.clone(), more: true, count: 9 };
        let responses = vec![ResponseOp { response: Some(OpResponse::Range(range.clone())) }; 2];
        let mut txn = TxnResponse { header, succeeded: true, responses };
        txn.responses.insert(1, ResponseOp { response: Some(OpResponse::Txn(txn.clone())) });
        let deleted = DeleteRangeResponse { header, deleted: 9, prev_kvs: kvs };
        for (name, message) in [
            ("etcdserverpb.KV/Range", range.encode_to_vec()),
            ("etcdserverpb.KV/Txn", txn.encode_to_vec()),
            ("etcdserverpb.KV/DeleteRange", deleted.encode_to_vec()),
        ] {
            let method = JsonMethod::named(name);
            let message = Bytes::from(message);
            let mut text = String::new();
            for piece in divide(&message, &method.output()).unwrap() {
                assert!(piece.encoded().len() < 41_000, "{name}");
                piece.append(&method.write(piece.encoded()).unwrap(), &mut text).unwrap();
            }
            assert!(text == method.write(message).unwrap(), "{name}");
        }
    }
}
