//! Tables that give field numbers to types. A field or variant that is not listed does not compile.

/// Encodes structs as messages: `Point { 1: x, 2: y }`.
#[macro_export]
macro_rules! proto_struct {
    ($($name:ty { $($number:literal: $field:ident),+ $(,)? })+) => {$(
        impl $crate::codec::Record for $name {
            fn write_fields(&self, out: &mut $crate::codec::Output<'_>) {
                let Self { $($field),+ } = self;
                $(out.field($number, $field);)+
            }

            fn read_fields(input: $crate::codec::Bytes) -> Option<Self> {
                $crate::proto_fields!(input => $($number: $field),+);
                Some(Self { $($field),+ })
            }
        }
    )+};
}

/// Encodes enums as a `oneof` with a message for each variant:
/// `Shape { 1 => Empty, 2 => Circle(1: radius), 3 => Square { 1: side } }`.
#[macro_export]
macro_rules! proto_enum {
    ($($name:ty {
        $($tag:literal => $variant:ident
            $(($($index:literal: $part:ident),+))? $({ $($number:literal: $field:ident),+ })?
        ),+ $(,)?
    })+) => {$(
        impl $crate::codec::Record for $name {
            fn write_fields(&self, out: &mut $crate::codec::Output<'_>) {
                match self {$(
                    Self::$variant $(($($part),+))? $({ $($field),+ })? => {
                        out.message($tag, &|_out| {
                            $($(_out.field($index, $part);)+)?
                            $($(_out.field($number, $field);)+)?
                        });
                    }
                )+}
            }

            fn read_fields(mut input: $crate::codec::Bytes) -> Option<Self> {
                loop {
                    match $crate::codec::next_field(&mut input)? {
                        $(($tag, $crate::codec::FieldValue::Bytes(_data)) => {
                            $($crate::proto_fields!(_data => $($index: $part),+);)?
                            $($crate::proto_fields!(_data => $($number: $field),+);)?
                            return Some(Self::$variant $(($($part),+))? $({ $($field),+ })?);
                        })+
                        _ => {}
                    }
                }
            }
        }
    )+};
}

/// Encodes errors as an [`ErrorRecord`](super::ErrorRecord), from a table like that of an enum.
/// The variant `Unrecognized` takes an unknown code, and data with an unknown cause.
#[macro_export]
macro_rules! proto_error {
    ($($name:ty {
        $($code:literal => $variant:ident
            $(($($index:literal: $part:ident),+))? $({ $($number:literal: $field:ident),+ })?
        ),+ $(,)?
    })+) => {$(
        impl $crate::codec::Record for $name {
            fn write_fields(&self, out: &mut $crate::codec::Output<'_>) {
                let flags = $crate::codec::ErrorFlags {
                    is_retryable: self.is_retryable(),
                    is_outcome_unknown: self.is_outcome_unknown(),
                };
                out.error(self, flags, &|out| match self {
                    $(Self::$variant $(($($part),+))? $({ $($field),+ })? => {
                        $($(out.field($index, $part);)+)?
                        $($(out.field($number, $field);)+)?
                        $code
                    })+
                    Self::Unrecognized(_) => 0,
                });
            }

            fn read_fields(input: $crate::codec::Bytes) -> Option<Self> {
                let record: $crate::codec::ErrorRecord = $crate::codec::read_message(input)?;
                let recognize = |data: $crate::codec::Bytes| match record.code {
                    $($code => {
                        $($crate::proto_fields!(data => $($index: $part),+);)?
                        $($crate::proto_fields!(data => $($number: $field),+);)?
                        Some(Self::$variant $(($($part),+))? $({ $($field),+ })?)
                    })+
                    _ => None,
                };
                let known = recognize(record.data.clone());
                Some(known.unwrap_or_else(|| Self::Unrecognized(Box::new(record))))
            }
        }
    )+};
}

/// Encodes messages by their derive of `prost`.
#[macro_export]
macro_rules! proto_message {
    ($($name:ty),+ $(,)?) => {$(
        impl $crate::codec::Record for $name {
            fn write_fields(&self, out: &mut $crate::codec::Output<'_>) {
                out.fields_of(self);
            }

            fn read_fields(input: $crate::codec::Bytes) -> Option<Self> {
                $crate::codec::read_message(input)
            }
        }
    )+};
}

/// Decodes the fields of a message into variables, or returns `None`.
#[macro_export]
macro_rules! proto_fields {
    ($input:ident => $($number:literal: $field:ident),+) => {
        let mut rest = $input;
        $(let mut $field = None;)+
        while !rest.is_empty() {
            let (number, value) = $crate::codec::next_field(&mut rest)?;
            match number {
                $($number => $crate::codec::Field::merge(&mut $field, value),)+
                _ => Some(()),
            }?;
        }
        $(let $field =
            $field.or_else(|| $crate::codec::Field::read($crate::codec::FieldValue::Missing))?;)+
    };
}
