//! The bytes of a member table, and their text form for files.
//!
//! ```text
//! format u8 | 3 x fingerprint u64 | epoch u32 | number u32 | next process u16 | next site u16
//! members: count u32 | count x (id u16, name, host, port u16, leaving u8, sites)
//! sites:   count u32 | count x (id u16, partition u16, name)
//! earlier layouts: count u32 | count x u64
//! ```
//!
//! Numbers are little-endian. A name or a host is its length in one byte, followed by UTF-8. The
//! text form is these bytes and their CRC32C in hexadecimal.

use std::collections::BTreeSet;

use bytes::{BufMut as _, Bytes, BytesMut};

use super::change::Address;
use super::table::{MemberRecord, MemberTable, ShardId, SiteRecord, Version};
use crate::ids::{PartitionId, ProcessId, SiteId};
use crate::types::checksum::crc32c;
use crate::types::reader::{Malformed, Reader};

const FORMAT: u8 = 1;
const NAME_BYTES_MAX: usize = 255;

impl MemberTable {
    /// The layout above.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(FORMAT);
        let ShardId { fingerprint, names, handshake } = self.shard;
        [fingerprint, names, handshake].into_iter().for_each(|number| out.put_u64_le(number));
        out.put_u32_le(self.version.epoch);
        out.put_u32_le(self.version.number);
        out.put_u16_le(self.next_process);
        out.put_u16_le(self.next_site);
        out.put_u32_le(self.members.len() as u32);
        for member in &self.members {
            out.put_u16_le(member.id.0);
            put_name(&mut out, &member.name);
            put_address(&mut out, &member.address);
            out.put_u8(member.is_leaving.into());
            out.put_u32_le(member.sites.len() as u32);
            for site in &member.sites {
                out.put_u16_le(site.id.0);
                out.put_u16_le(site.partition.0 as u16);
                put_name(&mut out, &site.name);
            }
        }
        out.put_u32_le(self.earlier_layouts.len() as u32);
        self.earlier_layouts.iter().for_each(|&layout| out.put_u64_le(layout));
        out.freeze()
    }

    /// The reverse of [`MemberTable::encode`].
    ///
    /// # Errors
    /// The bytes are not a table that a change can produce.
    pub fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        if bytes.len() > Self::BYTES_MAX {
            return Err("a member table that is too long");
        }
        let mut rest = Reader::new(bytes);
        if rest.u8()? != FORMAT {
            return Err("a member table of a later release");
        }
        let table = Self {
            shard: ShardId { fingerprint: rest.u64()?, names: rest.u64()?, handshake: rest.u64()? },
            version: Version { epoch: rest.u32()?, number: rest.u32()? },
            next_process: rest.u16()?,
            next_site: rest.u16()?,
            members: rest.list(11, member)?,
            earlier_layouts: rest.list(8, Reader::u64)?,
        };
        if !rest.rest().is_empty() {
            return Err("bytes after a member table");
        }
        table.check().map(|()| table)
    }

    /// The text form.
    pub fn to_text(&self) -> String {
        let bytes = self.encode();
        let checksum = crc32c(&bytes).to_le_bytes();
        hex::encode([&bytes[..], &checksum].concat())
    }

    /// The reverse of [`MemberTable::to_text`]. White space is ignored.
    ///
    /// # Errors
    /// The text was changed or cut off.
    pub fn from_text(text: &str) -> Result<Self, Malformed> {
        const DAMAGED: Malformed = "a member table that was changed or cut off";
        let bytes = hex::decode(text.replace(char::is_whitespace, "")).map_err(|_| DAMAGED)?;
        match bytes.split_last_chunk() {
            Some((table, checksum)) if crc32c(table) == u32::from_le_bytes(*checksum) => {
                Self::decode(Bytes::copy_from_slice(table))
            }
            _ => Err(DAMAGED),
        }
    }

    /// Checks what a topology built from this table relies on.
    pub(super) fn check(&self) -> Result<(), Malformed> {
        let members = || self.members.iter();
        let sites = || members().flat_map(|member| &member.sites);
        let partitions = self.staying().find(|it| it.is_voter()).map_or(0, |it| it.sites.len());
        let has_valid_partitions = |member: &MemberRecord| {
            member.sites.is_sorted_by(|a, b| a.partition < b.partition)
                && member.sites.last().is_some_and(|site| (site.partition.0 as usize) < partitions)
                && (!member.is_voter() || member.sites.len() == partitions)
        };
        let names = members().flat_map(|member| [&member.name, &member.address.host]);
        if !self.members.is_sorted_by(|a, b| a.id < b.id)
            || members().any(|member| member.id.0 >= self.next_process)
            || sites().any(|site| site.id.0 >= self.next_site)
            || !is_unique(sites().map(|site| site.id))
        {
            Err("a member table with an invalid id")
        } else if !names.chain(sites().map(|site| &site.name)).all(|name| is_name(name)) {
            Err("a name or host must have 1 to 255 bytes and no blanks")
        } else if !is_unique(members().map(|member| &member.name)) {
            Err("a member table that has a name twice")
        } else if partitions == 0 || !members().all(has_valid_partitions) {
            Err("a member table whose voters do not all replicate every partition")
        } else if members().any(|member| member.address.port == 0) {
            Err("a port must be between 1 and 65535")
        } else {
            Ok(())
        }
    }
}

fn is_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len())
        && !text.contains(|letter: char| letter.is_whitespace() || letter.is_control())
}

fn is_unique<T: Ord>(mut items: impl Iterator<Item = T>) -> bool {
    let mut seen = BTreeSet::new();
    items.all(|item| seen.insert(item))
}

/// A longer text is cut off. No valid name is that long.
pub(super) fn put_name(out: &mut BytesMut, name: &str) {
    let bytes = &name.as_bytes()[..name.len().min(NAME_BYTES_MAX)];
    out.put_u8(bytes.len() as u8);
    out.put_slice(bytes);
}

pub(super) fn put_address(out: &mut BytesMut, address: &Address) {
    put_name(out, &address.host);
    out.put_u16_le(address.port);
}

pub(super) fn name(rest: &mut Reader) -> Result<String, Malformed> {
    let length = rest.u8()?;
    let text = String::from_utf8(rest.bytes(length.into())?.to_vec()).ok();
    text.filter(|text| is_name(text)).ok_or("a name that is not valid")
}

pub(super) fn address(rest: &mut Reader) -> Result<Address, Malformed> {
    Ok(Address { host: name(rest)?, port: rest.u16()? })
}

fn member(rest: &mut Reader) -> Result<MemberRecord, Malformed> {
    let site = |rest: &mut Reader| {
        let (id, partition) = (SiteId(rest.u16()?), PartitionId(rest.u16()?.into()));
        Ok(SiteRecord { id, partition, name: name(rest)? })
    };
    Ok(MemberRecord {
        id: ProcessId(rest.u16()?),
        name: name(rest)?,
        address: address(rest)?,
        is_leaving: rest.flag()?,
        sites: rest.list(5, site)?,
    })
}
