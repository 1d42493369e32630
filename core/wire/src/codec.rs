//! The wire encoding of every Rust type that a field table can use.

use bytes::Bytes;
use minikafka_model::Uuid;
use smallvec::SmallVec;

use crate::table::Type;
use crate::{Problem, Reader, Records, WireError, Writer};

/// A type that a field can have. `nullable` says whether this version allows null. If it does not, `None` is
/// written as the empty value and reading null is an error.
pub trait Codec: Sized {
    /// The type as the table shows it.
    const TYPE: Type;

    /// The minimum encoded size of a value. It lets the reader reject an impossible array length before
    /// allocating.
    fn least_size(version: i16, flexible: bool) -> usize;

    /// Writes the value.
    fn write(&self, to: &mut Writer, nullable: bool);

    /// Reads a value.
    ///
    /// # Errors
    /// The bytes are malformed, or the value would take too much memory.
    fn read(from: &mut Reader<'_>, nullable: bool) -> Result<Self, WireError>;
}

/// A type that has an encoding for null, so that a field can be an `Option` of it.
pub trait Nullable: Codec {
    /// The minimum encoded size of a value that may be null.
    fn least_option_size(version: i16, flexible: bool) -> usize {
        Self::least_size(version, flexible)
    }

    /// Writes the value or null. If `nullable` is false, `None` is written as the empty value.
    fn write_option(value: Option<&Self>, to: &mut Writer, nullable: bool);

    /// Reads a value, or `None` for null.
    ///
    /// # Errors
    /// As [`Codec::read`].
    fn read_option(from: &mut Reader<'_>, nullable: bool) -> Result<Option<Self>, WireError>;
}

fn not_null<T>(value: Option<T>, from: &Reader<'_>) -> Result<T, WireError> {
    match value {
        Some(value) => Ok(value),
        None => from.fail(Problem::UnexpectedNull),
    }
}

/// Implements [`Codec`] for fixed-size types. A row has the type, its [`Type`], and its reader and writer
/// method.
macro_rules! numbers {
    ($($type:ty, $kind:ident, $call:ident;)*) => {$(
        impl Codec for $type {
            const TYPE: Type = Type::$kind;

            fn least_size(_version: i16, _flexible: bool) -> usize {
                size_of::<$type>()
            }

            fn write(&self, to: &mut Writer, _nullable: bool) {
                to.$call(*self);
            }

            fn read(from: &mut Reader<'_>, _nullable: bool) -> Result<Self, WireError> {
                from.$call()
            }
        }
    )*};
}

numbers! {
    i8, Int8, int8;
    i16, Int16, int16;
    u16, Uint16, uint16;
    i32, Int32, int32;
    i64, Int64, int64;
    Uuid, Uuid, uuid;
}

/// A `float64` field. It compares by its bits, so that messages are `Eq`.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Float64(u64);

impl From<f64> for Float64 {
    fn from(value: f64) -> Float64 {
        Float64(value.to_bits())
    }
}

impl From<Float64> for f64 {
    fn from(value: Float64) -> f64 {
        f64::from_bits(value.0)
    }
}

impl std::fmt::Debug for Float64 {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f64::from(*self).fmt(f)
    }
}

impl Codec for Float64 {
    const TYPE: Type = Type::Float64;

    fn least_size(_version: i16, _flexible: bool) -> usize {
        size_of::<f64>()
    }

    fn write(&self, to: &mut Writer, _nullable: bool) {
        to.int64(self.0.cast_signed());
    }

    fn read(from: &mut Reader<'_>, _nullable: bool) -> Result<Self, WireError> {
        Ok(Float64(from.int64()?.cast_unsigned()))
    }
}

impl Codec for bool {
    const TYPE: Type = Type::Bool;

    fn least_size(_version: i16, _flexible: bool) -> usize {
        1
    }

    fn write(&self, to: &mut Writer, _nullable: bool) {
        to.int8(i8::from(*self));
    }

    fn read(from: &mut Reader<'_>, _nullable: bool) -> Result<Self, WireError> {
        Ok(from.int8()? != 0)
    }
}

impl Codec for String {
    const TYPE: Type = Type::String;

    fn least_size(_version: i16, flexible: bool) -> usize {
        if flexible { 1 } else { 2 }
    }

    fn write(&self, to: &mut Writer, _nullable: bool) {
        to.string(Some(self));
    }

    fn read(from: &mut Reader<'_>, _nullable: bool) -> Result<Self, WireError> {
        let text = from.string()?;
        not_null(text, from)
    }
}

impl Nullable for String {
    fn write_option(value: Option<&Self>, to: &mut Writer, nullable: bool) {
        to.string(if nullable { value.map(String::as_str) } else { Some(value.map_or("", String::as_str)) });
    }

    fn read_option(from: &mut Reader<'_>, _nullable: bool) -> Result<Option<Self>, WireError> {
        from.string()
    }
}

impl Codec for Bytes {
    const TYPE: Type = Type::Bytes;

    fn least_size(_version: i16, flexible: bool) -> usize {
        if flexible { 1 } else { 4 }
    }

    fn write(&self, to: &mut Writer, _nullable: bool) {
        to.bytes_length(Some(self.len()));
        to.raw(self);
    }

    fn read(from: &mut Reader<'_>, _nullable: bool) -> Result<Self, WireError> {
        let bytes = from.bytes()?;
        not_null(bytes, from)
    }
}

impl Nullable for Bytes {
    fn write_option(value: Option<&Self>, to: &mut Writer, nullable: bool) {
        match value {
            None if nullable => to.bytes_length(None),
            None => to.bytes_length(Some(0)),
            Some(bytes) => bytes.write(to, nullable),
        }
    }

    fn read_option(from: &mut Reader<'_>, _nullable: bool) -> Result<Option<Self>, WireError> {
        from.bytes()
    }
}

impl Codec for Records {
    const TYPE: Type = Type::Records;

    fn least_size(version: i16, flexible: bool) -> usize {
        Bytes::least_size(version, flexible)
    }

    fn write(&self, to: &mut Writer, _nullable: bool) {
        to.bytes_length(Some(self.len()));
        for slice in self.slices() {
            to.raw(slice);
        }
    }

    /// Reads null, where it is allowed, as an empty record set.
    fn read(from: &mut Reader<'_>, nullable: bool) -> Result<Self, WireError> {
        match from.bytes()? {
            Some(bytes) => Ok(Records::from(bytes)),
            None if nullable => Ok(Records::new()),
            None => from.fail(Problem::UnexpectedNull),
        }
    }
}

fn write_array(elements: &[impl Codec], to: &mut Writer) {
    to.count(Some(elements.len()));
    for element in elements {
        element.write(to, false);
    }
}

/// An array of node ids. Up to four need no allocation.
pub type NodeIds = SmallVec<[i32; 4]>;

impl Codec for NodeIds {
    const TYPE: Type = Vec::<i32>::TYPE;

    fn least_size(version: i16, flexible: bool) -> usize {
        Vec::<i32>::least_size(version, flexible)
    }

    #[inline]
    fn write(&self, to: &mut Writer, _nullable: bool) {
        write_array(self, to);
    }

    fn read(from: &mut Reader<'_>, nullable: bool) -> Result<Self, WireError> {
        Vec::read(from, nullable).map(NodeIds::from_vec)
    }
}

impl<T: Codec> Codec for Vec<T> {
    const TYPE: Type = Type::Array(&T::TYPE);

    fn least_size(_version: i16, flexible: bool) -> usize {
        if flexible { 1 } else { 4 }
    }

    fn write(&self, to: &mut Writer, _nullable: bool) {
        write_array(self, to);
    }

    fn read(from: &mut Reader<'_>, nullable: bool) -> Result<Self, WireError> {
        let elements = Self::read_option(from, nullable)?;
        not_null(elements, from)
    }
}

impl<T: Codec> Nullable for Vec<T> {
    fn write_option(value: Option<&Self>, to: &mut Writer, nullable: bool) {
        match value {
            None if nullable => to.count(None),
            None => to.count(Some(0)),
            Some(elements) => elements.write(to, nullable),
        }
    }

    fn read_option(from: &mut Reader<'_>, _nullable: bool) -> Result<Option<Self>, WireError> {
        let least = T::least_size(from.version(), from.flexible());
        let Some(count) = from.count(least, size_of::<T>())? else { return Ok(None) };
        let mut elements = Vec::with_capacity(count);
        for index in 0..count {
            match T::read(from, false) {
                Ok(element) => elements.push(element),
                Err(error) => return Err(error.in_element(index)),
            }
        }
        Ok(Some(elements))
    }
}

impl<T: Nullable> Codec for Option<T> {
    const TYPE: Type = T::TYPE;

    fn least_size(version: i16, flexible: bool) -> usize {
        T::least_option_size(version, flexible)
    }

    fn write(&self, to: &mut Writer, nullable: bool) {
        T::write_option(self.as_ref(), to, nullable);
    }

    fn read(from: &mut Reader<'_>, nullable: bool) -> Result<Self, WireError> {
        match T::read_option(from, nullable)? {
            None if !nullable => from.fail(Problem::UnexpectedNull),
            value => Ok(value),
        }
    }
}
