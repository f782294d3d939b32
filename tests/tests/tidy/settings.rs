//! Compares `docs/settings.md` with the setters in the source code and with the keys and defaults
//! of a configuration file. The tests of the program `member` compare its flags.

use std::collections::BTreeSet;
use std::path::Path;

use quorate::Config;
use quorate_tests::tidy::Project;
use serde_json::{Value, json};
use syn::{Attribute, ImplItem, ImplItemFn, Item, ReturnType, Type, Visibility};

const PAGE: &str = include_str!("../../../docs/settings.md");

#[test]
fn the_page_has_every_setter_of_config() {
    let names = rows("## Cluster", "## Gateway").into_iter().flat_map(|row| row.setters);
    let listed = names.map(|name| name.split('.').next().expect("one part").to_owned());
    assert_same(listed.collect(), settings_of(&items("crates/quorate/src/"), "Config"));
}

#[test]
fn the_page_has_every_setting_of_the_gateway() {
    let items = items("crates/gateway/src/");
    let mut existing = settings_of(&items, "Builder");
    existing.retain(|setter| !["auth", "limits"].contains(&setter.as_str())); // only parts
    for (setter, argument) in [
        ("auth", "AuthSettings"),
        ("limits", "ClientLimits"),
        ("tls", "Tls"),
        ("with_console", "ConsoleSettings"),
    ] {
        let parts = settings_of(&items, argument);
        existing.extend(parts.iter().map(|part| format!("{setter}.{part}")));
    }
    let listed = rows("## Gateway", "## Further flags").into_iter().flat_map(|row| row.setters);
    assert_same(listed.collect(), existing);
}

#[test]
fn the_page_has_every_key_of_a_file() {
    let mut existing = BTreeSet::new();
    for key in keys_beside("?") {
        let parts = keys_beside(&format!("{key}.?"));
        existing.extend(parts.iter().map(|part| format!("{key}.{part}")));
        if parts.is_empty() {
            existing.insert(key);
        }
    }
    for key in existing.extract_if(.., |key| key.starts_with("replicas.")) {
        let setter = format!("`{}`", key.trim_start_matches("replicas."));
        assert!(between("## Replicas", "## Cluster").contains(&setter), "it lacks {key}");
    }
    for key in existing.extract_if(.., |key| key.starts_with("archive.") || key == "alone") {
        let setter = format!("`{}`", key.replace("archive.", "Archive::"));
        assert!(between("## Variables", "## Cluster").contains(&setter), "it lacks {key}");
    }
    let listed = rows("## Cluster", "## Gateway").into_iter().flat_map(|row| row.keys);
    assert_same(listed.collect(), existing);
}

/// A cell that begins with code has one value for each key of its row.
#[test]
fn the_stated_defaults_change_nothing() {
    let unchanged = format!("{:?}", Config::new("folder"));
    let mut count = 0;
    for row in rows("## Cluster", "## Gateway").iter().filter(|row| row.default.starts_with('`')) {
        let values = code_in(row.default);
        assert_eq!(values.len(), row.keys.len(), "{:?}", row.keys);
        for (key, text) in row.keys.iter().zip(values) {
            let value = serde_json::from_str(&text).unwrap_or(Value::String(text));
            let config = read(key, value).unwrap_or_else(|error| panic!("{key}: {error}"));
            assert_eq!(format!("{config:?}"), unchanged, "{key}");
            count += 1;
        }
    }
    assert!(count > 30, "only {count} defaults were found");
}

#[test]
fn the_file_on_the_page_is_valid() {
    let config: Config = serde_json::from_str(between("```json", "```")).expect("it is readable");
    config.validate().expect("it is valid");
}

/// A row of a table of settings.
struct Row {
    setters: Vec<String>,
    keys: Vec<String>,
    default: &'static str,
}

fn rows(start: &str, end: &str) -> Vec<Row> {
    let lines = between(start, end).lines().filter(|line| line.starts_with("| `"));
    let row = |line: &'static str| {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let (setters, keys) = cells[1].split_once('(').unwrap_or((cells[1], cells[1]));
        Row { setters: code_in(setters), keys: code_in(keys), default: cells[3] }
    };
    lines.map(row).collect()
}

fn between(start: &str, end: &str) -> &'static str {
    let (_, rest) = PAGE.split_once(start).expect("the page has the start");
    rest.split_once(end).expect("the page has the end").0
}

/// Returns the pieces of `text` that are in backticks.
fn code_in(text: &str) -> Vec<String> {
    text.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Reads a file with a data folder and one more key.
fn read(key: &str, value: Value) -> Result<Config, serde_json::Error> {
    let mut file = json!({ "data": "folder" });
    match key.split_once('.') {
        Some((table, part)) => file[table] = json!({ part: value }),
        None => file[key] = value,
    }
    serde_json::from_value(file)
}

/// Returns the keys that the error about an unknown key suggests; none if it is in no table.
fn keys_beside(unknown: &str) -> Vec<String> {
    let error = read(unknown, json!(0)).expect_err("the key is unknown").to_string();
    error.strip_prefix("unknown field `?`").map(code_in).unwrap_or_default()
}

fn items(folder: &str) -> Vec<Item> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let project = Project::load(&root).expect("every text file of the checkout is readable");
    let files = project.rust_sources().filter(|file| file.path.starts_with(folder));
    files.flat_map(|file| syn::parse_file(&file.text).expect("it compiles").items).collect()
}

/// Returns the public fields and the setters of a type.
fn settings_of(items: &[Item], name: &str) -> BTreeSet<String> {
    let mut settings = BTreeSet::new();
    for item in items {
        match item {
            Item::Struct(item) if item.ident == name => {
                let fields = item.fields.iter().filter(|it| is_offered(&it.vis, &it.attrs));
                settings.extend(fields.flat_map(|field| &field.ident).map(ToString::to_string));
            }
            Item::Impl(item) if is_named(&item.self_ty, name) => {
                settings.extend(item.items.iter().filter_map(|item| match item {
                    ImplItem::Fn(method) if is_setter(method) => Some(method.sig.ident.to_string()),
                    _ => None,
                }));
            }
            _ => {}
        }
    }
    settings
}

/// A setter takes `self`, and returns `Self` or a `Result` of it.
fn is_setter(method: &ImplItemFn) -> bool {
    let ReturnType::Type(_, returned) = &method.sig.output else { return false };
    is_offered(&method.vis, &method.attrs)
        && method.sig.receiver().is_some()
        && is_named(first_argument(returned).unwrap_or(returned), "Self")
}

fn first_argument(generic: &Type) -> Option<&Type> {
    let Type::Path(generic) = generic else { return None };
    let arguments = &generic.path.segments.last()?.arguments;
    let syn::PathArguments::AngleBracketed(arguments) = arguments else { return None };
    let syn::GenericArgument::Type(first) = arguments.args.first()? else { return None };
    Some(first)
}

fn is_named(named: &Type, name: &str) -> bool {
    matches!(named, Type::Path(named) if named.path.is_ident(name))
}

/// Returns whether an item is public, and not `#[doc(hidden)]`.
fn is_offered(visibility: &Visibility, attributes: &[Attribute]) -> bool {
    let hides = |attribute: &Attribute| {
        attribute.path().is_ident("doc") && attribute.meta.require_list().is_ok()
    };
    matches!(visibility, Visibility::Public(_)) && !attributes.iter().any(hides)
}

fn assert_same(listed: BTreeSet<String>, existing: BTreeSet<String>) {
    let missing: Vec<_> = existing.difference(&listed).collect();
    let unknown: Vec<_> = listed.difference(&existing).collect();
    assert!(missing.is_empty(), "docs/settings.md lacks {missing:?}");
    assert!(unknown.is_empty(), "docs/settings.md has the unknown {unknown:?}");
}
