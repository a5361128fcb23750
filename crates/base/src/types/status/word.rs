//! Enums as words of the status.

use std::fmt;

use serde::de::value::StrDeserializer;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Implements `as_str`, `Display` and serde's traits from one list, so that they cannot disagree.
#[macro_export]
macro_rules! words {
    ($name:ident { $($variant:ident => $word:literal,)+ }) => {
        impl $name {
            /// The word that the status shows.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
                output.serialize_str(self.as_str())
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
                match <String as serde::Deserialize>::deserialize(input)?.as_str() {
                    $($word => Ok(Self::$variant),)+
                    other => Err(serde::de::Error::unknown_variant(other, &[$($word),+])),
                }
            }
        }
    };
}
pub use words;

/// A value of the enum `T` in a status, which may come from a release that knows more values.
///
/// It can be compared with a `T` directly, as in `replica.role == Role::Leader`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Word<T> {
    /// A value that this release knows.
    Known(T),
    /// A word of a later release.
    Other(String),
    /// The field is null or absent. It is displayed as `unknown`.
    #[default]
    Absent,
}

impl<T: Copy> Word<T> {
    /// The value, if there is one and this release knows it.
    pub fn known(&self) -> Option<T> {
        match self {
            Self::Known(value) => Some(*value),
            Self::Other(_) | Self::Absent => None,
        }
    }
}

impl<T> From<T> for Word<T> {
    fn from(value: T) -> Self {
        Self::Known(value)
    }
}

impl<T> From<Option<T>> for Word<T> {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Absent, Self::Known)
    }
}

impl<T: PartialEq> PartialEq<T> for Word<T> {
    fn eq(&self, other: &T) -> bool {
        matches!(self, Self::Known(value) if value == other)
    }
}

impl<T: fmt::Display> fmt::Display for Word<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Known(value) => value.fmt(f),
            Self::Other(word) => f.pad(word),
            Self::Absent => f.pad("unknown"),
        }
    }
}

impl<T: Serialize> Serialize for Word<T> {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Known(value) => output.serialize_some(value),
            Self::Other(word) => output.serialize_some(word),
            Self::Absent => output.serialize_none(),
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Word<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let Some(word) = Option::<String>::deserialize(input)? else { return Ok(Self::Absent) };
        let known = T::deserialize(StrDeserializer::<D::Error>::new(&word));
        Ok(known.map_or(Self::Other(word), Self::Known))
    }
}
