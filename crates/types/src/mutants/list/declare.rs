//! Declares the enum of the seeded bugs from their names and titles.

macro_rules! mutants {
    ($(#[doc = $title:literal] $name:ident,)*) => {
        /// A seeded bug. The test kit knows the origin of each one, and how fast tests must find
        /// it.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        #[non_exhaustive]
        pub enum Mutant {
            $(#[doc = $title] $name,)*
        }

        impl Mutant {
            /// All bugs.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns a description of the bug in one sentence.
            pub fn title(self) -> &'static str {
                match self {
                    $(Self::$name => $title.trim_ascii(),)*
                }
            }
        }
    };
}

pub(super) use mutants;
