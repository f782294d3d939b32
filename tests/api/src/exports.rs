//! Finds the items that a program can reach, in the JSON of rustdoc. It follows re-exports from one
//! crate into another, which rustdoc does only for HTML.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::Outcome;

/// The position of a crate in [`Crates`], and rustdoc's id within it.
pub(crate) type ItemId = (usize, u64);

/// The crates that applications use.
const PUBLIC_CRATES: [&str; 4] =
    ["quorate", "quorate_client", "quorate_gateway", "quorate_testkit"];

#[derive(Default)]
pub(crate) struct Crates {
    documents: Vec<Value>,
    /// The items by their kind and the path of their definition.
    definitions: BTreeMap<String, ItemId>,
    /// The declaration of each item, without the names of arguments.
    pub(crate) declarations: Vec<(ItemId, String)>,
}

#[derive(Default)]
pub(crate) struct Exports {
    /// What `use` can name.
    pub(crate) paths: BTreeSet<String>,
    pub(crate) items: BTreeSet<ItemId>,
}

impl Crates {
    pub(crate) fn read(folder: &Path) -> Outcome<Self> {
        let mut crates = Self::default();
        for (position, file) in fs::read_dir(folder)?.enumerate() {
            let path = file?.path();
            let document: Value = serde_json::from_slice(&fs::read(&path)?)?;
            for (id, summary) in document["paths"].as_object().ok_or("rustdoc lists no paths")? {
                if summary["crate_id"] == 0 {
                    crates.definitions.insert(definition(summary), (position, id.parse()?));
                }
            }
            crates.documents.push(document);
            let api = public_api::Builder::from_rustdoc_json(path).omit_blanket_impls(true);
            for item in api.build()?.items() {
                crates.declarations.push(((position, item.id().0.into()), item.to_string()));
            }
        }
        Ok(crates)
    }

    pub(crate) fn item(&self, (position, id): ItemId) -> &Value {
        &self.documents[position]["index"][id.to_string()]
    }

    /// Returns the path at which an item of any crate is defined.
    pub(crate) fn path(&self, (position, id): ItemId) -> Vec<&str> {
        let segments = self.documents[position]["paths"][id.to_string()]["path"].as_array();
        segments.into_iter().flatten().filter_map(Value::as_str).collect()
    }

    /// Returns the kind of an item, such as `struct`, and the details of that kind.
    pub(crate) fn details(&self, id: ItemId) -> (&str, &Value) {
        let inner = self.item(id)["inner"].as_object().and_then(|inner| inner.iter().next());
        inner.map_or(("", &Value::Null), |(kind, details)| (kind, details))
    }

    pub(crate) fn exports(&self) -> Exports {
        let mut exports = Exports::default();
        for (position, document) in self.documents.iter().enumerate() {
            let root = (position, document["root"].as_u64().expect("a crate has a root"));
            let name = name(self.item(root));
            if PUBLIC_CRATES.contains(&name) {
                self.export(root, name, &mut exports);
            }
        }
        let named = exports.items.clone();
        named.iter().for_each(|id| self.add_members(*id, &named, &mut exports.items));
        exports
    }

    /// Adds an item under a path, and all that has a path below it.
    fn export(&self, id: ItemId, path: &str, exports: &mut Exports) {
        exports.paths.insert(path.to_owned());
        exports.items.insert(id);
        let ("module", module) = self.details(id) else { return };
        for child in ids(id, module, &["items"]) {
            match self.details(child) {
                _ if self.is_hidden(child) => {}
                ("use", import) => {
                    let is_glob = import["is_glob"] == true;
                    let path =
                        if is_glob { path.to_owned() } else { format!("{path}::{}", name(import)) };
                    match import["id"].as_u64().and_then(|target| self.resolve((id.0, target))) {
                        Some(target) if !is_glob && self.is_hidden(target) => {}
                        Some(target) => self.export(target, &path, exports),
                        None => _ = exports.paths.insert(path),
                    }
                }
                _ => self.export(child, &format!("{path}::{}", name(self.item(child))), exports),
            }
        }
    }

    /// Adds fields, variants, methods and implementations.
    fn add_members(&self, id: ItemId, named: &BTreeSet<ItemId>, items: &mut BTreeSet<ItemId>) {
        let (kind, details) = self.details(id);
        let is_of_trait = kind == "impl" && !details["trait"].is_null();
        let lists = ["items", "fields", "tuple", "variants", "impls", "implementations"];
        for member in ids(id, details, if kind == "module" { &[] } else { &lists }) {
            let is_needed = match self.details(member) {
                // The trait decides the signature.
                ("function", _) => !is_of_trait,
                ("impl", head) => {
                    let types = [&head["trait"], &head["for"]].map(|part| ids(id, part, &["id"]));
                    let mut ours = types.into_iter().flatten().filter_map(|it| self.resolve(it));
                    ours.all(|it| named.contains(&it))
                }
                _ => true,
            };
            if is_needed && !self.is_hidden(member) && items.insert(member) {
                self.add_members(member, named, items);
            }
        }
    }

    /// Returns an item in the crate that defines it; `None` if that is not one of Quorate.
    fn resolve(&self, id: ItemId) -> Option<ItemId> {
        if self.item(id)["crate_id"] == 0 {
            return Some(id);
        }
        self.definitions.get(&definition(&self.documents[id.0]["paths"][id.1.to_string()])).copied()
    }

    fn is_hidden(&self, id: ItemId) -> bool {
        self.has_attribute(id, "doc(hidden)")
    }

    pub(crate) fn has_attribute(&self, id: ItemId, text: &str) -> bool {
        self.item(id)["attrs"].to_string().contains(text)
    }
}

pub(crate) fn name(item: &Value) -> &str {
    item["name"].as_str().unwrap_or_default()
}

/// Returns the ids that stand under these keys, at any depth in a part of the item `owner`.
pub(crate) fn ids(owner: ItemId, part: &Value, keys: &[&str]) -> Vec<ItemId> {
    let mut found = Vec::new();
    for (key, value) in part.as_object().into_iter().flatten() {
        for value in value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice) {
            match value.as_u64() {
                Some(id) if keys.contains(&key.as_str()) => found.push((owner.0, id)),
                _ => found.extend(ids(owner, value, keys)),
            }
        }
    }
    found
}

fn definition(summary: &Value) -> String {
    format!("{} {}", summary["kind"], summary["path"])
}
