//! Enums whose variants have a name and a row of data, so that each is defined in one place.

use std::fmt;
use std::marker::PhantomData;

use super::random::Random;

pub trait Listed: Copy + PartialEq + 'static {
    const ALL: &'static [Self];

    fn name(self) -> &'static str;

    fn index(self) -> usize;

    fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|it| it.name() == name)
    }

    /// Its own draws for a seed, which adding or omitting another variant does not shift.
    fn random(self, seed: u64) -> Random {
        Random::new(twox_hash::XxHash3_64::oneshot_with_seed(seed, self.name().as_bytes()))
    }
}

/// Defines a [`Listed`] enum, and optionally its method `row`.
macro_rules! table {
    ($(#[$meta:meta])* pub enum $list:ident { $($(#[$doc:meta])* $item:ident $name:literal,)* }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $list {
            $($(#[$doc])* $item,)*
        }

        impl $crate::sim::table::Listed for $list {
            const ALL: &'static [Self] = &[$(Self::$item,)*];

            fn name(self) -> &'static str {
                match self {
                    $(Self::$item => $name,)*
                }
            }

            fn index(self) -> usize {
                self as usize
            }
        }
    };
    (
        $(#[$meta:meta])* pub enum $list:ident -> $row:ty {
            $($(#[$doc:meta])* $item:ident $name:literal => $value:expr,)*
        }
    ) => {
        table! { $(#[$meta])* pub enum $list { $($(#[$doc])* $item $name,)* } }

        impl $list {
            pub fn row(self) -> $row {
                match self {
                    $(Self::$item => $value,)*
                }
            }
        }
    };
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Set<T>(u128, PhantomData<T>);

impl<T> Default for Set<T> {
    fn default() -> Self {
        Self(0, PhantomData)
    }
}

impl<T: Listed> Set<T> {
    pub fn of(items: &[T]) -> Self {
        items.iter().copied().fold(Self::default(), Self::with)
    }

    pub fn has(self, item: T) -> bool {
        self.0 >> item.index() & 1 == 1
    }

    pub fn has_any(self, items: &[T]) -> bool {
        items.iter().any(|&it| self.has(it))
    }

    pub fn with(self, item: T) -> Self {
        Self(self.0 | 1 << item.index(), PhantomData)
    }

    pub fn without(self, item: T) -> Self {
        Self(self.0 & !(1 << item.index()), PhantomData)
    }

    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0, PhantomData)
    }

    pub fn set(&mut self, item: T, is_in: bool) {
        *self = if is_in { self.with(item) } else { self.without(item) };
    }

    pub fn iter(self) -> impl Iterator<Item = T> {
        let rests = std::iter::successors(Some(self.0), |it| Some(it & it.wrapping_sub(1)));
        rests.take_while(|&it| it != 0).map(|it| T::ALL[it.trailing_zeros() as usize])
    }

    pub fn names(self) -> impl Iterator<Item = &'static str> {
        self.iter().map(T::name)
    }
}

impl<T: Listed> fmt::Debug for Set<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}]", self.names().collect::<Vec<_>>().join(" "))
    }
}
