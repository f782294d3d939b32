//! The rule about conditions that mix `&&` and `||`.

use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{BinOp, Expr, ExprBinary, Macro, Token};

use super::project::{Project, Violation};

/// Finds each `&&` that stands beside a `||` without brackets, also among the arguments of a macro.
#[must_use]
pub fn mixed_conditions(project: &Project) -> Vec<Violation> {
    let (files, mut violations) = project.parsed();
    for file in &files {
        let mut finder = MixedConditions::default();
        finder.visit_file(&file.syntax);
        let rule = "`&&` beside `||` needs brackets, or names for the parts";
        violations.extend(finder.lines.into_iter().map(|line| file.violation(line, rule)));
    }
    violations.sort();
    violations.dedup();
    violations
}

#[derive(Default)]
struct MixedConditions {
    lines: Vec<usize>,
}

impl Visit<'_> for MixedConditions {
    fn visit_expr_binary(&mut self, expression: &ExprBinary) {
        if matches!(expression.op, BinOp::Or(_)) {
            for side in [&*expression.left, &*expression.right] {
                if let Expr::Binary(ExprBinary { op: BinOp::And(and), .. }) = side {
                    self.lines.push(and.spans[0].start().line);
                }
            }
        }
        visit::visit_expr_binary(self, expression);
    }

    fn visit_macro(&mut self, call: &Macro) {
        let arguments = call.parse_body_with(Punctuated::<Expr, Token![,]>::parse_terminated);
        for argument in arguments.iter().flatten() {
            self.visit_expr(argument);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::SourceFile;
    use super::*;

    #[test]
    fn only_an_and_beside_an_or_without_brackets_is_found() {
        for (code, count) in [
            ("a || b && c", 1),
            ("a && b || c", 1),
            ("assert!(a || b && c, \"text\")", 1),
            ("a || (b && c)", 0),
            ("(a || b) && c", 0),
            ("f(|| a && b)", 0),
        ] {
            let text = format!("fn f() {{ {code}; }}");
            let file = SourceFile { path: "crates/a/src/b.rs".to_owned(), text };
            assert_eq!(mixed_conditions(&Project::from_files(vec![file])).len(), count, "{code}");
        }
    }
}
