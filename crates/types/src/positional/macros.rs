//! Macros that implement [`Wire`](super::Wire).

/// Encodes structs as their fields, in the listed order: `Point { x, y }`.
#[macro_export]
macro_rules! wire_struct {
    ($($name:ty { $($field:ident),+ $(,)? })+) => {$(
        impl $crate::positional::Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                let Self { $($field),+ } = self;
                $($crate::positional::Wire::put($field, out);)+
            }

            fn take(input: &mut $crate::positional::Bytes) -> Option<Self> {
                Some(Self { $($field: $crate::positional::Wire::take(input)?),+ })
            }
        }
    )+};
}

/// Encodes enums as a tag byte and the fields of the variant:
/// `Shape { 0 => Empty, 1 => Circle(radius), 2 => Square { side } }`.
#[macro_export]
macro_rules! wire_enum {
    ($($name:ty {
        $($tag:literal => $variant:ident $(($($part:ident),+))? $({ $($field:ident),+ })?),+ $(,)?
    })+) => {$(
        impl $crate::positional::Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $(if let Self::$variant $(($($part),+))? $({ $($field),+ })? = self {
                    out.push($tag);
                    $($($crate::positional::Wire::put($part, out);)+)?
                    $($($crate::positional::Wire::put($field, out);)+)?
                    return;
                })+
                out.push(u8::MAX);
            }

            fn take(input: &mut $crate::positional::Bytes) -> Option<Self> {
                match <u8 as $crate::positional::Wire>::take(input)? {
                    $($tag => {
                        $($(let $part = $crate::positional::Wire::take(input)?;)+)?
                        $($(let $field = $crate::positional::Wire::take(input)?;)+)?
                        Some(Self::$variant $(($($part),+))? $({ $($field),+ })?)
                    })+
                    _ => None,
                }
            }
        }
    )+};
}

/// Encodes protobuf messages as their length and their bytes.
#[macro_export]
macro_rules! wire_message {
    ($($name:ty),+ $(,)?) => {$(
        impl $crate::positional::Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $crate::positional::put_message(self, out);
            }

            fn take(input: &mut $crate::positional::Bytes) -> Option<Self> {
                $crate::positional::take_message(input)
            }
        }
    )+};
}
