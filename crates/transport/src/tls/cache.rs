//! Remembers what was found out about a chain, for as long as a new check would find the same.
//!
//! A cache serves one set of CAs and one role, and is dropped with those CAs.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use ring::digest::{Context, SHA256};
use rustls::pki_types::{CertificateDer, UnixTime};

use super::authorities::Authorities;
use super::certificate::{Certificate, Validity};

/// Enough for the largest cluster with five voters in each shard.
const ENTRIES_MAX: usize = 2_048;

#[derive(Debug)]
pub struct ChainCache<T> {
    /// By the digest of the chain, because a stranger can send long ones.
    entries: HashMap<Vec<u8>, (RangeInclusive<u64>, T)>,
}

impl<T> Default for ChainCache<T> {
    fn default() -> Self {
        Self { entries: HashMap::new() }
    }
}

impl<T: Clone> ChainCache<T> {
    /// `check` may depend only on the chain, on `authorities`, and on which of their certificates are
    /// valid `now`. An error is not remembered.
    pub fn get_or_check<E>(
        &mut self,
        (leaf, intermediates): (&CertificateDer<'_>, &[CertificateDer<'_>]),
        authorities: &Authorities,
        now: UnixTime,
        check: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let chain = || [&leaf[..]].into_iter().chain(intermediates.iter().map(|it| &it[..]));
        let (key, now) = (digest(chain()), now.as_secs());
        if let Some((_, value)) = self.entries.get(&key).filter(|(period, _)| period.contains(&now))
        {
            return Ok(value.clone());
        }
        let value = check()?;
        if let Ok(parsed) = chain().map(Certificate::parse_issuer).collect::<Result<Vec<_>, _>>() {
            let validities = parsed.iter().map(|it| it.validity).chain(authorities.validities());
            if self.entries.len() >= ENTRIES_MAX {
                self.entries.clear();
            }
            self.entries.insert(key, (now..=unchanged_until(validities, now), value.clone()));
        }
        Ok(value)
    }
}

fn digest<'a>(chain: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut context = Context::new(&SHA256);
    for certificate in chain {
        context.update(&certificate.len().to_le_bytes());
        context.update(certificate);
    }
    context.finish().as_ref().to_vec()
}

/// The last second before one of the certificates expires or becomes valid.
fn unchanged_until(validities: impl Iterator<Item = Validity>, now: u64) -> u64 {
    let ends = validities.flat_map(|it| [it.not_before.saturating_sub(1), it.not_after]);
    ends.filter(|&end| end >= now).min().unwrap_or(now)
}
