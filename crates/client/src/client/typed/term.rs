//! Terms of sorted indexes. Their bytes sort as they do, and no term is the start of another one.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashSet};
use std::fmt::Debug;
use std::ops::{self, Bound, RangeBounds as _};
use std::time::{Duration, SystemTime};

/// A term of a sorted index: an integer, a float, a `bool`, a text, a `SystemTime`, a `Duration`, a
/// tuple of up to five terms, or a term in [`Reverse`]. Integers of all widths are alike, and texts
/// sort by their bytes. Applications cannot implement it.
pub trait IndexTerm: Debug {
    /// Returns one letter for each part; a capital one if it is reversed.
    #[doc(hidden)]
    fn shape() -> String;

    #[doc(hidden)]
    fn write_term(&self, out: &mut Vec<u8>);
}

/// The terms of one value: an [`IndexTerm`], or an `Option`, `Vec`, array or set of them.
/// Applications cannot implement it.
pub trait IndexTerms {
    /// The type of each term.
    type Term: IndexTerm;

    #[doc(hidden)]
    fn into_terms(self) -> Vec<Self::Term>;
}

/// The terms of a query: one [`IndexTerm`], or any range of them. The first parts of a tuple stand
/// for all tuples that begin with them. Applications cannot implement it.
pub trait TermRange {
    /// Returns the shape of the terms, and both bounds.
    #[doc(hidden)]
    fn term_bounds(&self) -> (String, [Bound<Vec<u8>>; 2]);
}

pub(super) fn bytes_of(term: &impl IndexTerm) -> Vec<u8> {
    let mut bytes = Vec::new();
    term.write_term(&mut bytes);
    bytes
}

/// Names the parts of a shape.
pub(super) fn describe(shape: &str) -> String {
    let names = ["integer", "float", "bool", "string", "time", "duration"];
    let parts = shape.chars().map(|part| {
        let name = names.into_iter().find(|name| name.starts_with(part.to_ascii_lowercase()));
        [if part.is_uppercase() { "reversed " } else { "" }, name.unwrap_or_default()].concat()
    });
    Vec::from_iter(parts).join(", ")
}

macro_rules! terms {
    ($($($kind:ty),* => $shape:literal, |$term:ident, $out:ident| $write:expr;)*) => {
        $($(impl IndexTerm for $kind {
            fn shape() -> String {
                $shape.to_owned()
            }

            fn write_term(&self, $out: &mut Vec<u8>) {
                let $term = self;
                $write
            }
        })*)*
    };
}

terms! {
    u8, u16, u32, u64, usize => "i", |it, out| write_integer(false, *it as u128, out);
    i8, i16, i32, i64, isize => "i",
        |it, out| write_integer(*it < 0, it.unsigned_abs() as u128, out);
    u128 => "i", |it, out| write_integer(false, *it, out);
    i128 => "i", |it, out| write_integer(*it < 0, it.unsigned_abs(), out);
    // By its digits, so that it equals the same literal as an `f64`.
    f32 => "f", |it, out| write_float(it.to_string().parse().unwrap_or(f64::NAN), out);
    f64 => "f", |it, out| write_float(*it, out);
    bool => "b", |it, out| out.push(b'0' + u8::from(*it));
    str, String => "s", |it, out| write_text(it, out);
    Duration => "d", |it, out| write_integer(false, it.as_nanos(), out);
    SystemTime => "t", |it, out| match it.duration_since(SystemTime::UNIX_EPOCH) {
        Ok(after) => write_integer(false, after.as_nanos(), out),
        Err(before) => write_integer(true, before.duration().as_nanos(), out),
    };
}

/// Writes the number of bytes and those bytes, all inverted if it is negative.
fn write_integer(is_negative: bool, amount: u128, out: &mut Vec<u8>) {
    let digits = &amount.to_be_bytes()[amount.leading_zeros() as usize / 8..];
    let all = [0x80 + digits.len() as u8].into_iter().chain(digits.iter().copied());
    out.extend(all.map(|byte| if is_negative { !byte } else { byte }));
}

/// Both zeros are one term, and so is every NaN, which comes last.
fn write_float(number: f64, out: &mut Vec<u8>) {
    let amount = if number.is_nan() { u64::MAX } else { number.abs().to_bits() };
    write_integer(number < 0.0, amount.into(), out);
}

fn write_text(text: &str, out: &mut Vec<u8>) {
    for byte in text.bytes() {
        out.push(byte);
        out.extend((byte == 0).then_some(0xff));
    }
    out.extend([0, 1]);
}

impl<K: IndexTerm + ?Sized> IndexTerm for &K {
    fn shape() -> String {
        K::shape()
    }

    fn write_term(&self, out: &mut Vec<u8>) {
        K::write_term(self, out);
    }
}

impl<K: IndexTerm> IndexTerm for Reverse<K> {
    fn shape() -> String {
        K::shape().bytes().map(|letter| char::from(letter ^ (b'a' - b'A'))).collect()
    }

    fn write_term(&self, out: &mut Vec<u8>) {
        out.extend(bytes_of(&self.0).into_iter().map(|byte| !byte));
    }
}

macro_rules! tuples {
    ($(($($part:ident $position:tt),*))*) => {
        $(impl<$($part: IndexTerm),*> IndexTerm for ($($part,)*) {
            fn shape() -> String {
                [$($part::shape()),*].concat()
            }

            fn write_term(&self, out: &mut Vec<u8>) {
                $(self.$position.write_term(out);)*
            }
        })*
    };
}

tuples!((A 0) (A 0, B 1) (A 0, B 1, C 2) (A 0, B 1, C 2, D 3) (A 0, B 1, C 2, D 3, E 4));

impl<K: IndexTerm> IndexTerms for K {
    type Term = K;

    fn into_terms(self) -> Vec<K> {
        vec![self]
    }
}

macro_rules! several {
    ($([$($further:tt)*] $kind:ty),*) => {
        $(impl<K: IndexTerm, $($further)*> IndexTerms for $kind {
            type Term = K;

            fn into_terms(self) -> Vec<K> {
                Vec::from_iter(self)
            }
        })*
    };
}

several!([] Option<K>, [] Vec<K>, [] BTreeSet<K>, [S] HashSet<K, S>, [const N: usize] [K; N]);

impl<K: IndexTerm> TermRange for K {
    fn term_bounds(&self) -> (String, [Bound<Vec<u8>>; 2]) {
        (self..=self).term_bounds()
    }
}

impl TermRange for ops::RangeFull {
    fn term_bounds(&self) -> (String, [Bound<Vec<u8>>; 2]) {
        (String::new(), [Bound::Unbounded, Bound::Unbounded])
    }
}

/// The bounds may have different numbers of parts.
impl<A: IndexTerm, B: IndexTerm> TermRange for (Bound<A>, Bound<B>) {
    fn term_bounds(&self) -> (String, [Bound<Vec<u8>>; 2]) {
        let mut shapes = [A::shape(), B::shape()];
        shapes.sort();
        let [short, long] = shapes;
        let shape = if long.starts_with(&short) { long } else { format!("{short}-{long}") };
        (shape, [self.0.as_ref().map(bytes_of), self.1.as_ref().map(bytes_of)])
    }
}

macro_rules! ranges {
    ($($kind:ident),*) => {
        $(impl<K: IndexTerm> TermRange for ops::$kind<K> {
            fn term_bounds(&self) -> (String, [Bound<Vec<u8>>; 2]) {
                (self.start_bound(), self.end_bound()).term_bounds()
            }
        })*
    };
}

ranges!(Range, RangeInclusive, RangeFrom, RangeTo, RangeToInclusive);
