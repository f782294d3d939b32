//! The rule about words that the glossary has replaced, in identifiers and file names.
//!
//! Names are checked where they are declared. So a name of another crate can be used.

use proc_macro2::Ident;
use syn::visit::{self, Visit};
use syn::{
    Attribute, ExprMethodCall, Field, ImplItem, ItemEnum, ItemImpl, ItemStruct, ItemTrait, Macro,
    Member, PathSegment, UseName, UsePath, UseRename, Variant,
};

use super::project::{Project, Violation};
use super::rust_file::RustFile;
use super::tokens::flatten;

/// The replaced words with their inflections, and what to write instead.
const WORDS: [(&str, &str); 19] = [
    ("answer answers answered answering unanswered", "response"),
    ("birth births born", "boot id"),
    ("dismiss dismisses dismissed dismissing dismissal dismissals", "removal notice"),
    ("door doors", "listener"),
    ("founder founders founds founded founding", "bootstrap"),
    ("introduce introduces introduced introducing introduction introductions", "contact request"),
    ("life lives", "incarnation"),
    ("lobby lobbies", "pending handshakes"),
    ("newcomer newcomers", "joining member"),
    ("past", "history"),
    ("patience patient impatient", "retry policy or timeout"),
    ("picture pictures", "view"),
    ("place places placed placing", "index, slot, permit, queue entry or folder"),
    ("roster rosters", "target membership"),
    ("seam seams", "backend"),
    ("survey surveys surveyed", "health report"),
    ("sweep sweeps swept sweeping sweeper sweepers", "garbage collection"),
    ("tell tells told telling teller untold", "report or notify"),
    ("tree trees", "v2 store"),
];

/// Data structures that are trees. `BTree` is one word, and needs no entry.
const DATA_STRUCTURES: [&str; 2] = ["file_tree", "token_tree"];

/// The members that the manual and its examples show, and that applications therefore name.
const DOCUMENTED: [&str; 6] = [
    "Inbox::answered",
    "Inbox::introduced",
    "Meaning::Answer",
    "TcpTuning::bulk_answer_timeout",
    "Transport::introduce",
    "TransportError::AnswerLost",
];

/// Finds the replaced words in the names of files and in declared names.
#[must_use]
pub fn vocabulary(project: &Project) -> Vec<Violation> {
    let (files, mut violations) = project.parsed();
    for file in &files {
        let path = file.source.path.trim_end_matches(".rs");
        let mut names = DeclaredNames { file, owner: String::new(), violations: &mut violations };
        path.split('/').for_each(|part| names.check(part, 1));
        names.visit_file(&file.syntax);
    }
    violations
}

/// Checks the names that one file declares.
struct DeclaredNames<'a> {
    file: &'a RustFile<'a>,
    /// The type, variant or trait whose members are being visited; empty outside of one.
    owner: String,
    violations: &'a mut Vec<Violation>,
}

impl DeclaredNames<'_> {
    fn check(&mut self, name: &str, line: usize) {
        let plain = snake_case(name);
        let plain = DATA_STRUCTURES.iter().fold(plain, |plain, real| plain.replace(real, ""));
        for word in plain.split(['_', '-']) {
            let word = word.trim_end_matches(|c: char| c.is_ascii_digit());
            let row = WORDS.iter().find(|(words, _)| words.split(' ').any(|old| old == word));
            if let Some((_, better)) = row {
                let rule = format!("`{name}`: instead of `{word}`, write {better}");
                self.violations.push(self.file.violation(line, &rule));
            }
        }
    }

    fn check_member(&mut self, name: &Ident) {
        let path = format!("{}::{name}", self.owner);
        if !DOCUMENTED.contains(&path.as_str()) {
            self.visit_ident(name);
        }
    }

    fn within(&mut self, owner: &Ident, visit: impl FnOnce(&mut Self)) {
        let outer = std::mem::replace(&mut self.owner, owner.to_string());
        visit(self);
        self.owner = outer;
    }
}

impl Visit<'_> for DeclaredNames<'_> {
    fn visit_ident(&mut self, name: &Ident) {
        self.check(&name.to_string(), name.span().start().line);
    }

    fn visit_item_struct(&mut self, item: &ItemStruct) {
        self.within(&item.ident, |names| visit::visit_item_struct(names, item));
    }

    fn visit_item_enum(&mut self, item: &ItemEnum) {
        self.within(&item.ident, |names| visit::visit_item_enum(names, item));
    }

    fn visit_variant(&mut self, variant: &Variant) {
        self.check_member(&variant.ident);
        self.within(&variant.ident, |names| names.visit_fields(&variant.fields));
    }

    fn visit_field(&mut self, field: &Field) {
        field.ident.iter().for_each(|name| self.check_member(name));
    }

    fn visit_item_trait(&mut self, item: &ItemTrait) {
        self.visit_ident(&item.ident);
        for member in &item.items {
            let syn::TraitItem::Fn(method) = member else {
                self.visit_trait_item(member);
                continue;
            };
            self.within(&item.ident, |names| names.check_member(&method.sig.ident));
            method.sig.inputs.iter().for_each(|input| self.visit_fn_arg(input));
            method.default.iter().for_each(|body| self.visit_block(body));
        }
    }

    /// The methods of a trait are named by the trait.
    fn visit_item_impl(&mut self, item: &ItemImpl) {
        for member in &item.items {
            match member {
                ImplItem::Fn(method) if item.trait_.is_some() => {
                    method.sig.inputs.iter().for_each(|input| self.visit_fn_arg(input));
                    self.visit_block(&method.block);
                }
                other => self.visit_impl_item(other),
            }
        }
    }

    /// Any name in a macro may be declared there, except a member of something else, and the key
    /// of a log line, which operators rely on.
    fn visit_macro(&mut self, call: &Macro) {
        let tokens = flatten(call.tokens.clone());
        let text = |index: usize| tokens.get(index).map_or("", |token| token.text.as_str());
        for (index, token) in tokens.iter().enumerate() {
            let before = text(index.wrapping_sub(1));
            let is_name = token.text.chars().all(|c| c.is_alphanumeric() || c == '_');
            let is_member = before == "." || (before == ":" && text(index.wrapping_sub(2)) == ":");
            let is_key = matches!(before, "" | ",") && text(index + 1) == "=";
            let is_documented = text(index + 1) == ":"
                && DOCUMENTED.iter().any(|path| path.ends_with(&format!(":{}", token.text)));
            if is_name && !is_member && !is_key && !is_documented {
                self.check(&token.text, token.line);
            }
        }
    }

    fn visit_expr_method_call(&mut self, call: &ExprMethodCall) {
        self.visit_expr(&call.receiver);
        call.args.iter().for_each(|argument| self.visit_expr(argument));
    }

    fn visit_use_path(&mut self, path: &UsePath) {
        self.visit_use_tree(&path.tree);
    }

    fn visit_use_rename(&mut self, rename: &UseRename) {
        self.visit_ident(&rename.rename);
    }

    fn visit_use_name(&mut self, _: &UseName) {}

    fn visit_path_segment(&mut self, _: &PathSegment) {}

    fn visit_member(&mut self, _: &Member) {}

    fn visit_attribute(&mut self, _: &Attribute) {}
}

/// Converts `V2Store` and `V2_STORE` into `v2_store`.
fn snake_case(name: &str) -> String {
    let mut plain = String::new();
    let mut previous = '_';
    for letter in name.chars() {
        if letter.is_uppercase() && (previous.is_lowercase() || previous.is_ascii_digit()) {
            plain.push('_');
        }
        plain.push(letter.to_ascii_lowercase());
        previous = letter;
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::super::SourceFile;
    use super::*;

    fn count(path: &str, text: &str) -> usize {
        let file = SourceFile { path: path.to_owned(), text: text.to_owned() };
        let found = vocabulary(&Project::from_files(vec![file]));
        assert!(found.iter().all(|it| it.rule.contains("instead of")), "{text}: {found:?}");
        found.len()
    }

    #[test]
    fn every_kind_of_declaration_is_refused() {
        for text in [
            "struct LobbySlot;",
            "struct Peer { is_told: bool }",
            "enum Event { Answered }",
            "enum Event { Wake { life: u64 } }",
            "type V2Tree = u8;",
            "const SWEEP_PAUSE: u8 = 0;",
            "mod seam {}",
            "use a::B as Roster;",
            "trait Inbox { fn tell(&self); }",
            "impl Peer { fn dismiss(&self) {} }",
            "impl Inbox for Peer { fn answered(&self, answer: u8) {} }",
            "fn f() { for (place2, _) in all {} }",
            "fn f() { all.map(|founder| 1); }",
            "fn f() { let Origin { birth, .. } = origin; }",
            "table! { fn survey() {} }",
            "fn f() { assert!(all.any(|newcomer| true)); }",
        ] {
            assert_eq!(count("crates/a/src/b.rs", text), 1, "{text}");
        }
    }

    #[test]
    fn files_and_folders_are_refused() {
        assert_eq!(count("crates/a/src/doors.rs", ""), 1);
        assert_eq!(count("crates/a/src/past/changes.rs", ""), 1);
    }

    #[test]
    fn a_documented_name_passes_only_in_its_type() {
        assert_eq!(count("crates/a/src/b.rs", "pub enum Meaning { Answer }"), 0);
        assert_eq!(count("crates/a/src/b.rs", "pub enum Reply { Answer }"), 1);
        assert_eq!(count("crates/a/src/b.rs", "impl Transport { fn introduce(&self) {} }"), 1);
    }

    #[test]
    fn uses_longer_words_and_text_pass() {
        for text in [
            "pub use other::Roster;",
            "fn f(map: BTreeMap<u8, TokenTree>) { packet.answers.tell(); }",
            "struct BTree; struct FileTree; fn replace(lifetime: u8, found: u8) {}",
            "/// The answer.\nfn f() { warn!(place = slot, \"a tree\", origin.life); }",
        ] {
            assert_eq!(count("crates/a/src/b.rs", text), 0, "{text}");
        }
    }
}
