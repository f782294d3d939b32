//! The macro that chooses between correct code and a seeded bug.

/// Evaluates to the first expression. With the feature `mutants` it evaluates to the second one
/// instead while the named mutant is selected (see the module `mutants`, which that feature adds).
/// Without the feature the second expression is not compiled at all.
///
/// A block alone is executed only if the mutant is selected.
///
/// ```
/// use quorate_types::mutant;
/// let mut limit = mutant!(M38a, 10, 9);
/// mutant!(M38b, { limit = 0 });
/// assert_eq!(limit, 10);
/// # limit += 1;
/// ```
#[cfg(not(feature = "mutants"))]
#[macro_export]
macro_rules! mutant {
    ($id:ident, $mutation:block) => {};
    ($id:ident, $good:expr, $bad:expr) => {
        $good
    };
}

/// Evaluates to the first expression. With the feature `mutants` it evaluates to the second one
/// instead while the named mutant is selected (see the module [`mutants`](crate::mutants)). Without
/// the feature the second expression is not compiled at all.
///
/// A block alone is executed only if the mutant is selected.
///
/// ```
/// use quorate_types::mutant;
/// let mut limit = mutant!(M38a, 10, 9);
/// mutant!(M38b, { limit = 0 });
/// assert_eq!(limit, 10);
/// # limit += 1;
/// ```
#[cfg(feature = "mutants")]
#[macro_export]
macro_rules! mutant {
    ($id:ident, $mutation:block) => {
        if $crate::mutants::take($crate::mutants::Mutant::$id) {
            $mutation
        }
    };
    ($id:ident, $good:expr, $bad:expr) => {
        if $crate::mutants::take($crate::mutants::Mutant::$id) { $bad } else { $good }
    };
}
