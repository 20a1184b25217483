//! Macros that generate a message's conversions to and from the wire format, using a single table of its fields.
//!
//! Each table row names a field of the wire message and the field's "form", as in `reason: optional(reason)`. The form
//! is the [`FieldReader`](super::FieldReader) method that validates the field, plus any extra arguments for that method. A field
//! without a form is a number or a flag that needs no validation. A table that omits a field of the wire type or the
//! domain type does not compile.

/// Converts between a domain type and a wire message.
///
/// By default, the domain type is the struct with the same name and fields as the message. To override this, write `as
/// TYPE => { VALUE }`, which specifies the type and how to build it from the wire fields. `with version` adds a blob's
/// version field. The field after `without` is only in stored messages, so it is written empty, and is not read here.
macro_rules! message {
    (
        $name:ident $(with $version:ident)? $(, without $former:ident)?
        { $($field:ident $(: $form:ident $(($($argument:tt)+))?)?),+ $(,)? }
    ) => {
        message!(
            $name $(with $version)? $(, without $former)? { $($field $(: $form $(($($argument)+))?)?),+ }
            as $name => { $name { $($field),+ } }
        );
    };
    (
        $name:ident $(with $version:ident)? $(, without $former:ident)?
        { $($field:ident $(: $form:ident $(($($argument:tt)+))?)?),+ $(,)? }
        as $domain:ty => { $($value:tt)+ }
    ) => {
        impl From<$domain> for v1::$name {
            fn from($($value)+: $domain) -> Self {
                Self {
                    $($version: $crate::wire::BLOB_VERSION,)?
                    $($former: Default::default(),)?
                    $($field: write_field!($field $($form $(($($argument)+))?)?),)+
                }
            }
        }

        impl TryFrom<v1::$name> for $domain {
            type Error = WireError;
            fn try_from(wire: v1::$name) -> Result<Self, WireError> {
                let _fields = FieldReader::new(stringify!($name));
                $(_fields.version(wire.$version, $crate::wire::BLOB_VERSION)?;)?
                $(let $field = read_field!(_fields, $field, wire.$field $(, $form $(($($argument)+))?)?);)+
                Ok($($value)+)
            }
        }
    };
}

/// Converts between a domain enum and a `oneof` of the schema.
///
/// Each variant listed after `wrapping` holds a message that has its own conversions. Every other variant is followed
/// by a table of its message's fields. By default, the domain variant has the same name and fields. To override this,
/// specify the domain variant with `=> { VALUE }`. The variant after `writing` is not in the `oneof`, which gets the
/// value after `as` in its place.
macro_rules! oneof {
    (
        $domain:ident as $module:ident::$oneof:ident $(, wrapping $wrapper:ident)* $(, writing $outside:ident as $placeholder:expr)?;
        $(
            $variant:ident($message:ident $(, without $former:ident)? { $($field:ident $(: $form:ident $(($($argument:tt)+))?)?),* $(,)? })
            $(=> { $($value:tt)+ })?,
        )*
    ) => {
        impl From<$domain> for v1::$module::$oneof {
            fn from(domain: $domain) -> Self {
                match domain {
                    $($domain::$wrapper(part) => Self::$wrapper(part.into()),)*
                    $($domain::$outside(_) => $placeholder.into(),)?
                    $(variant_value!($domain::$variant { $($field)* } $($($value)+)?) => {
                        Self::$variant(v1::$message {
                            $($former: Default::default(),)?
                            $($field: write_field!($field $($form $(($($argument)+))?)?),)*
                        })
                    })*
                }
            }
        }

        impl TryFrom<v1::$module::$oneof> for $domain {
            type Error = WireError;
            fn try_from(wire: v1::$module::$oneof) -> Result<Self, WireError> {
                use v1::$module::$oneof as Wire;
                match wire {
                    $(Wire::$wrapper(part) => FieldReader::variant(stringify!($wrapper), |_| {
                        part.try_into().map($domain::$wrapper)
                    }),)*
                    $(Wire::$variant(v1::$message { $($former: _,)? $($field),* }) => FieldReader::variant(stringify!($variant), |_fields| {
                        $(let $field = read_field!(_fields, $field, $field $(, $form $(($($argument)+))?)?);)*
                        Ok(variant_value!($domain::$variant { $($field)* } $($($value)+)?))
                    }),)*
                }
            }
        }
    };
}

/// Expands to a domain enum variant, as a pattern or an expression. Uses the given value, or else the default.
macro_rules! variant_value {
    ($domain:ident::$variant:ident { $($field:ident)* }) => { $domain::$variant { $($field),* } };
    ($domain:ident::$variant:ident { $($field:ident)* } $($value:tt)+) => { $($value)+ };
}

/// Validates a wire field and yields its domain value. Returns from the enclosing function if the field is invalid.
macro_rules! read_field {
    ($fields:ident, $field:ident, $wire:expr) => {
        $crate::wire::tables::copied($wire)
    };
    ($fields:ident, $field:ident, $wire:expr, unchecked) => {
        $wire.into()
    };
    ($fields:ident, $field:ident, $wire:expr, if_present) => {
        $fields.optional(stringify!($field), $wire)?
    };
    ($fields:ident, $field:ident, $wire:expr, boxed) => {
        Box::new($fields.part(stringify!($field), $wire)?)
    };
    ($fields:ident, $field:ident, $wire:expr, known_name) => {
        $wire.and_then(|name| name.parse().ok())
    };
    ($fields:ident, $field:ident, $wire:expr, optional($($form:tt)+)) => {
        match $wire {
            Some(present) => Some(read_field!($fields, $field, present, $($form)+)),
            None => None,
        }
    };
    ($fields:ident, $field:ident, $wire:expr, choice($choice:ident)) => {
        $fields.choice::<v1::$choice, _>(stringify!($field), $wire)?
    };
    ($fields:ident, $field:ident, $wire:expr, $form:ident $(($($argument:expr),+))?) => {
        $fields.$form(stringify!($field), $wire $($(, $argument)+)?)?
    };
}

/// Converts a domain value to a wire field. Most field forms differ only in how they are validated, so they simply use
/// `Into` here.
macro_rules! write_field {
    ($value:ident optional($($form:tt)+)) => { $value.map(|present| write_field!(present $($form)+)) };
    ($value:ident if_present) => { $value.map(Into::into) };
    ($value:ident boxed) => { (*$value).into() };
    ($value:ident required) => { Some($value.into()) };
    ($value:ident or_default) => { Some($value.into()) };
    ($value:ident oneof) => { Some($value.into()) };
    ($value:ident each($count_max:expr)) => { $value.into_iter().map(Into::into).collect() };
    ($value:ident map($count_max:expr)) => { $value.into_iter().map(Into::into).collect() };
    ($value:ident choice($choice:ident)) => { $crate::wire::fields::number_of::<_, v1::$choice>($value) };
    ($value:ident known_name) => { $value.map(|named| named.to_string()) };
    ($value:ident reason) => { $crate::wire::fields::cut($value) };
    ($value:ident notes) => { $value.into_iter().map($crate::wire::fields::cut).collect() };
    ($value:ident parameters) => { $crate::wire::session::whole_or_empty($value) };
    ($value:ident $($form:tt)*) => { $value.into() };
}

/// Reads a field whose table row specifies no validation. The `Copy` bound prevents a string or list from losing its
/// validation by accident. That could otherwise happen, because rustfmt shortens `notes: notes` to `notes` in a macro
/// call that uses parentheses.
pub(super) fn copied<T: Copy>(value: T) -> T {
    value
}
