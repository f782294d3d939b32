//! The rule that public calls say how they fail.

use syn::visit::Visit;
use syn::{Attribute, Expr, ExprLit, Lit, Meta, ReturnType, Signature, Type, Visibility};

use super::project::{Project, Violation};
use super::rust_file::RustFile;

/// Finds public functions of the crates for applications that can fail and have no `# Errors`.
#[must_use]
pub fn errors_sections(project: &Project) -> Vec<Violation> {
    let is_checked = |path: &str| FOLDERS.iter().any(|folder| path.starts_with(folder));
    let mut violations = Vec::new();
    for source in project.rust_sources().filter(|source| is_checked(&source.path)) {
        match RustFile::parse(source) {
            Ok(file) => Calls { file: &file, violations: &mut violations }.visit_file(&file.syntax),
            Err(violation) => violations.push(violation),
        }
    }
    violations
}

const FOLDERS: [&str; 3] = ["crates/client/src/", "crates/quorate/src/", "crates/gateway/src/"];

/// The types that can hold an error.
const FALLIBLE: [&str; 3] = ["Result", "Pending", "LazyRequest"];

struct Calls<'a> {
    file: &'a RustFile<'a>,
    violations: &'a mut Vec<Violation>,
}

impl Calls<'_> {
    fn check(&mut self, visibility: &Visibility, attributes: &[Attribute], call: &Signature) {
        let is_public = matches!(visibility, Visibility::Public(_));
        if is_public && is_fallible(call) && !attributes.iter().any(is_errors_title) {
            let rule = format!("`{}` can fail and needs a section `# Errors`", call.ident);
            self.violations.push(self.file.violation(call.ident.span().start().line, &rule));
        }
    }
}

impl Visit<'_> for Calls<'_> {
    fn visit_item_fn(&mut self, function: &syn::ItemFn) {
        self.check(&function.vis, &function.attrs, &function.sig);
    }

    fn visit_impl_item_fn(&mut self, method: &syn::ImplItemFn) {
        self.check(&method.vis, &method.attrs, &method.sig);
    }
}

fn is_fallible(call: &Signature) -> bool {
    let ReturnType::Type(_, returned) = &call.output else { return false };
    let Type::Path(returned) = &**returned else { return false };
    let name = returned.path.segments.last();
    name.is_some_and(|name| FALLIBLE.iter().any(|fallible| name.ident == fallible))
}

fn is_errors_title(attribute: &Attribute) -> bool {
    let Meta::NameValue(pair) = &attribute.meta else { return false };
    let Expr::Lit(ExprLit { lit: Lit::Str(line), .. }) = &pair.value else { return false };
    line.value().trim() == "# Errors"
}

#[cfg(test)]
mod tests {
    use super::super::SourceFile;
    use super::*;

    fn count(text: &str) -> usize {
        let file = SourceFile { path: "crates/quorate/src/a.rs".to_owned(), text: text.to_owned() };
        errors_sections(&Project::from_files(vec![file])).len()
    }

    #[test]
    fn only_public_fallible_calls_need_the_section() {
        assert_eq!(count("pub fn f() -> io::Result<()> {}"), 1);
        assert_eq!(count("impl A { pub fn f() -> Pending<()> {} }"), 1);
        assert_eq!(count("/// # Errors\npub fn f() -> LazyRequest<()> {}"), 0);
        assert_eq!(count("pub(crate) fn f() -> Pending<()> {} pub fn g() -> u8 {}"), 0);
    }
}
