//! Values and requests of other versions of an application.

#![cfg(feature = "serde")]

use std::collections::{BTreeMap, HashMap};

use quorate::{Error, add};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{RESPONDS, open};

#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
struct Old {
    #[serde(alias = "former", skip_serializing_if = "Option::is_none")]
    a: Option<u8>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    list: Vec<Old>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    map: BTreeMap<u8, Old>,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<(u8, u8)>,
    #[serde(alias = "paid", skip_serializing_if = "Option::is_none")]
    pay: Option<Payment>,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "t")]
enum Payment {
    Card {
        name: String,
    },
    Cash,
    #[serde(other)]
    Other,
}

/// Returns what a put makes of a stored value. Apostrophes stand for quotes.
fn put(stored: &str, new: &str) -> Result<String, Error> {
    let node = open();
    node.put("v/1", stored.replace('\'', "\"")).wait()?;
    let values = node.typed::<Old>("v/").keep_unknown_fields();
    let values = values.convert(|it| _ = it.as_object_mut().map(|fields| fields.remove("retired")));
    values
        .put("1", &serde_json::from_str(&new.replace('\'', "\"")).expect("it is valid"))
        .wait()?;
    Ok(String::from_utf8_lossy(&node.get("v/1").wait()?.expect(RESPONDS).value).replace('"', "'"))
}

#[test]
fn a_put_keeps_unknown_fields_or_is_refused() {
    for [stored, new, expected] in [
        ["{'a':1,'x':123456789012345678901234}", "{}", "{'x':123456789012345678901234}"],
        ["{'former':1,'x':1}", "{'a':2}", "{'a':2,'x':1}"],
        ["{'former':1,'x':1,'retired':1}", "{}", "{'x':1}"],
        [
            "{'map':{'1':{'x':1},'2':{'x':2}}}",
            "{'map':{'2':{'a':1}}}",
            "{'map':{'2':{'a':1,'x':2}}}",
        ],
        [
            "{'list':[{'a':1,'x':1},{'a':2,'x':2}]}",
            "{'list':[{'a':2}]}",
            "{'list':[{'a':2,'x':2}]}",
        ],
        ["{'list':[{'x':1}]}", "{'list':[{'a':2},{}]}", "{'list':[{'a':2},{'x':1}]}"],
        ["{'retired':1,'x':123456789012345678901234}", "{}", "{'x':123456789012345678901234}"],
        [
            "{'list':[{'id':[1,2],'x':1},{'id':[2,1],'x':2}]}",
            "{'list':[{'a':1,'id':[2,1]},{}]}",
            "{'list':[{'a':1,'id':[2,1],'x':2},{}]}",
        ],
        [
            "{'list':[{'id':[1,2],'x':1},{'id':[2,1],'x':2}]}",
            "{'list':[{'id':[2,1]}]}",
            "{'list':[{'id':[2,1],'x':2}]}",
        ],
        ["{'list':[{'former':1,'list':[]}]}", "{'list':[{'a':2}]}", "{'list':[{'a':2}]}"],
        ["{'map':{'1':{'a':1,'x':1}}}", "{'map':{'2':{'a':1}}}", "{'map':{'2':{'a':1,'x':1}}}"],
        ["{'pay':{'t':'Card','name':'','x':1}}", "{'pay':{'t':'Cash'}}", "{'pay':{'t':'Cash'}}"],
        ["{'pay':{'t':'New','x':1}}", "{'pay':{'t':'Other'}}", "{'pay':{'t':'New','x':1}}"],
        [
            "{'paid':{'t':'Card','name':'a','x':1}}",
            "{'pay':{'t':'Card','name':'b'}}",
            "{'pay':{'name':'b','t':'Card','x':1}}",
        ],
        [
            "{'map':{'1':{'a':1,'id':[1,1],'x':1}}}",
            "{'list':[{'a':2,'id':[1,1]}],'map':{'1':{'id':[2,2]}}}",
            "{'list':[{'a':2,'id':[1,1],'x':1}],'map':{'1':{'id':[2,2]}}}",
        ],
    ] {
        assert_eq!(put(stored, new).unwrap(), expected);
    }
    for stored in
        ["{'list':[{'a':1,'x':1}]}", "{'list':[{'a':2,'x':1},{'a':2,'x':2}]}", "{'a':'text'}"]
    {
        assert!(matches!(
            put(stored, "{'list':[{'a':2}]}"),
            Err(Error::Malformed { revision: 2, .. })
        ));
    }
}

#[test]
fn a_put_refuses_what_could_not_be_read_back() {
    let node = open();
    let refused =
        node.typed("v/").put("1", &[("null".to_owned(), Some(f32::INFINITY))]).wait().unwrap_err();
    assert_eq!(refused.http_status(), 422);
    let nested = |depth| (0..depth).fold(json!("[\"["), |inner, _| json!([inner]));
    let values = node.typed::<Value>("v/");
    values.put("1", &nested(127)).wait().unwrap();
    assert!(values.put("1", &nested(128)).wait().is_err() && values.list().wait().is_ok());
}

#[test]
fn a_retry_may_have_another_order_and_further_empty_fields() {
    let node = open();
    let send = |further: &[(u8, Option<u128>)]| {
        let request: HashMap<_, _> =
            (0..9).map(|it| (it, Some(u128::MAX))).chain(further.to_vec()).collect();
        let put =
            node.txn().then(node.typed("v/").overwriting("1", &request).unwrap()).run_once("a");
        let sum = node.transact_once("b", &request, async |tx| tx.read_and_add(add("n", 1)).await);
        (put.wait().ok().map(|it| it.is_repeated), sum.wait().ok().map(|it| it.value))
    };
    assert_eq!(send(&[(10, None)]), (Some(false), Some(1)));
    assert_eq!([send(&[]), send(&[(11, None)])], [(Some(true), Some(1)); 2]);
    assert_eq!([send(&[(10, Some(0))]), send(&[(0, Some(u128::MAX - 1))])], [(None, None); 2]);
    // Release 0.1.2 reads JSON after a digest of 20 bytes.
    let kept = node.get("/quorate/requests/b").wait().unwrap().unwrap().value;
    assert!(kept[20..].trim_ascii_start().starts_with(b"1\xff"));
}
