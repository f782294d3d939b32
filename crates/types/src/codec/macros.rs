//! Macros that implement [`Wire`](super::Wire). A field or variant that is not listed does not
//! compile.

/// Encodes structs as their fields, in the listed order: `Point { x, y }`.
#[doc(hidden)]
#[macro_export]
macro_rules! wire_struct {
    ($($name:ty { $($field:ident),+ $(,)? })+) => {$(
        impl $crate::codec::Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                let Self { $($field),+ } = self;
                $($crate::codec::Wire::put($field, out);)+
            }

            fn take(input: &mut $crate::codec::Bytes) -> Option<Self> {
                Some(Self { $($field: $crate::codec::Wire::take(input)?),+ })
            }
        }
    )+};
}

/// Encodes enums as a tag byte and the fields of the variant:
/// `Shape { 0 => Empty, 1 => Circle(radius), 2 => Square { side } }`.
#[doc(hidden)]
#[macro_export]
macro_rules! wire_enum {
    ($($name:ty {
        $($tag:literal => $variant:ident $(($($part:ident),+))? $({ $($field:ident),+ })?),+ $(,)?
    })+) => {$(
        impl $crate::codec::Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                match self {$(
                    Self::$variant $(($($part),+))? $({ $($field),+ })? => {
                        out.push($tag);
                        $($($crate::codec::Wire::put($part, out);)+)?
                        $($($crate::codec::Wire::put($field, out);)+)?
                    }
                )+}
            }

            fn take(input: &mut $crate::codec::Bytes) -> Option<Self> {
                match <u8 as $crate::codec::Wire>::take(input)? {
                    $($tag => {
                        $($(let $part = $crate::codec::Wire::take(input)?;)+)?
                        $($(let $field = $crate::codec::Wire::take(input)?;)+)?
                        Some(Self::$variant $(($($part),+))? $({ $($field),+ })?)
                    })+
                    _ => None,
                }
            }
        }
    )+};
}

/// Encodes protobuf messages as their length and their bytes.
#[doc(hidden)]
#[macro_export]
macro_rules! wire_message {
    ($($name:ty),+ $(,)?) => {$(
        impl $crate::codec::Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $crate::codec::put_message(self, out);
            }

            fn take(input: &mut $crate::codec::Bytes) -> Option<Self> {
                $crate::codec::take_message(input)
            }
        }
    )+};
}
