//! Part of Quorate: seeded bugs, which test its tests. Applications use the crate `quorate`.
//!
//! A function names its bugs in an attribute:
//!
//! ```text
//! #[cfg_attr(feature = "mutants", quorate_types::seeded(M38c))]
//! fn is_within(revision: i64, min: i64) -> bool {
//!     min == 0 || revision >= min
//! }
//! ```
//!
//! The file `src/mutations.rs` of its crate has an excerpt of that function, with the bug:
//!
//! ```text
//! seed! { in is_within: mutant!(M38c, revision >= min, revision > min) }
//! ```
//!
//! | in an excerpt | in the function | with the feature `mutants` |
//! |---|---|---|
//! | `mutant!(ID, right, wrong)` | `right` | `wrong` while the bug is selected |
//! | `mutant!(ID, { wrong });` | nothing | `wrong` while the bug is selected |
//! | `added! { code }` | nothing | `code` |
//!
//! Each excerpt must match the function exactly once, or the build fails. So a bug cannot silently
//! disappear when the function changes.

use std::{env, fs};

use proc_macro::{Group, TokenStream, TokenTree};

/// Declares an excerpt in `src/mutations.rs`. It expands to nothing.
#[proc_macro]
pub fn seed(_excerpt: TokenStream) -> TokenStream {
    TokenStream::new()
}

/// Compiles the named bugs into a function.
#[proc_macro_attribute]
pub fn seeded(bugs: TokenStream, function: TokenStream) -> TokenStream {
    let bugs: Vec<String> = bugs.to_string().split(',').map(|bug| bug.trim().to_owned()).collect();
    with_bugs(function.clone(), &bugs).unwrap_or_else(|cause| {
        TokenStream::from_iter([parse(&format!("compile_error!({cause:?});")), function])
    })
}

fn with_bugs(mut function: TokenStream, bugs: &[String]) -> Result<TokenStream, String> {
    let name = texts(function.clone()).into_iter().skip_while(|text| text != "fn").nth(1);
    let name = name.ok_or("only functions can have seeded bugs")?;
    let has = |excerpt: &TokenStream, bug: &String| {
        texts(excerpt.clone()).join(" ").contains(&format!("( {bug} ,"))
    };
    let mut excerpts = excerpts_of(&name)?;
    excerpts.retain(|excerpt| bugs.iter().any(|bug| has(excerpt, bug)));
    if let Some(bug) = bugs.iter().find(|bug| !excerpts.iter().any(|it| has(it, bug))) {
        return Err(format!("src/mutations.rs has no excerpt of `{name}` with {bug}"));
    }
    for excerpt in excerpts {
        let pattern = texts(correct_code(excerpt.clone()));
        let mut count = 0;
        function = replace(function, &pattern, &seeded_code(excerpt.clone()), &mut count);
        if count != 1 {
            return Err(format!("update src/mutations.rs: {count} matches of `{excerpt}`"));
        }
    }
    Ok(function)
}

/// Reads the excerpts of all functions of this name in the crate that is being compiled.
fn excerpts_of(function: &str) -> Result<Vec<TokenStream>, String> {
    let path = env::var("CARGO_MANIFEST_DIR").unwrap_or_default() + "/src/mutations.rs";
    let text = fs::read_to_string(&path).map_err(|error| format!("cannot read {path}: {error}"))?;
    let head = ["in", function, ":"].map(str::to_owned);
    let mut excerpts = Vec::new();
    for token in parse(&text) {
        if let TokenTree::Group(seed) = token
            && texts(seed.stream()).starts_with(&head)
        {
            excerpts.push(seed.stream().into_iter().skip(head.len()).collect());
        }
    }
    Ok(excerpts)
}

/// Returns an excerpt as it stands in the function.
fn correct_code(excerpt: TokenStream) -> TokenStream {
    rewrite(excerpt, &mut |tokens| {
        if arguments("added", tokens).is_some() {
            return Some((3, TokenStream::new()));
        }
        let arguments: Vec<TokenTree> = arguments("mutant", tokens)?.into_iter().collect();
        let arguments: Vec<&[TokenTree]> = arguments.split(|it| it.to_string() == ",").collect();
        match arguments[..] {
            [_, right, _, ..] => Some((3, correct_code(right.iter().cloned().collect()))),
            // A statement, with its semicolon.
            _ => Some((4, TokenStream::new())),
        }
    })
}

/// Returns an excerpt as it is compiled.
fn seeded_code(excerpt: TokenStream) -> TokenStream {
    rewrite(excerpt, &mut |tokens| match arguments("added", tokens) {
        Some(code) => Some((3, seeded_code(code))),
        None => arguments("mutant", tokens).map(|_| (1, parse("quorate_types::mutant"))),
    })
}

/// Replaces and counts the occurrences of `pattern`.
fn replace(
    code: TokenStream,
    pattern: &[String],
    new: &TokenStream,
    count: &mut u32,
) -> TokenStream {
    rewrite(code, &mut |tokens| {
        let is_match = tokens.iter().take(pattern.len()).map(text).eq(pattern.iter().cloned());
        (is_match && !pattern.is_empty()).then(|| {
            *count += 1;
            (pattern.len(), new.clone())
        })
    })
}

/// The number of tokens to remove, and those to put in their place.
type Replacement = (usize, TokenStream);

/// Offers `rule` the tokens from each position on, at every depth.
fn rewrite(
    code: TokenStream,
    rule: &mut impl FnMut(&[TokenTree]) -> Option<Replacement>,
) -> TokenStream {
    let tokens: Vec<TokenTree> = code.into_iter().collect();
    let mut rewritten = TokenStream::new();
    let mut position = 0;
    while let Some(token) = tokens.get(position) {
        let (length, new) = rule(&tokens[position..]).unwrap_or_else(|| match token {
            TokenTree::Group(group) => {
                let mut new = Group::new(group.delimiter(), rewrite(group.stream(), rule));
                new.set_span(group.span());
                (1, TokenTree::from(new).into())
            }
            other => (1, other.clone().into()),
        });
        rewritten.extend(new);
        position += length;
    }
    rewritten
}

/// Returns the arguments if `tokens` begin with a call of the macro `name`.
fn arguments(name: &str, tokens: &[TokenTree]) -> Option<TokenStream> {
    let [TokenTree::Ident(called), TokenTree::Punct(mark), TokenTree::Group(group), ..] = tokens
    else {
        return None;
    };
    (called.to_string() == name && *mark == '!').then(|| group.stream())
}

fn texts(code: TokenStream) -> Vec<String> {
    code.into_iter().map(|token| text(&token)).collect()
}

/// Returns a token in a form that depends neither on spaces nor on trailing commas.
fn text(token: &TokenTree) -> String {
    match token {
        TokenTree::Group(group) => {
            format!("( {} )", texts(group.stream()).join(" ").trim_end_matches(" ,"))
        }
        other => other.to_string(),
    }
}

fn parse(code: &str) -> TokenStream {
    code.parse().expect("the compiler has read the same text, or it is constant")
}
