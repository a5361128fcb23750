//! Takes little-endian fields off the front of bytes that came from elsewhere.

use bytes::Bytes;

use super::ids::MemberId;

/// Why bytes can't be read.
pub(super) type Malformed = &'static str;

/// What is left of the bytes; every length is checked against that.
pub(super) struct Reader {
    body: Bytes,
    /// What was taken.
    at: usize,
}

impl Reader {
    pub(super) fn new(body: Bytes) -> Self {
        Self { body, at: 0 }
    }

    pub(super) fn rest(&self) -> &[u8] {
        &self.body[self.at..]
    }

    /// Shares the body's memory.
    pub(super) fn bytes(&mut self, count: usize) -> Result<Bytes, Malformed> {
        if count > self.rest().len() {
            return Err("ends too early");
        }
        let from = self.at;
        self.at += count;
        Ok(self.body.slice(from..self.at))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let field = *self.rest().first_chunk().ok_or("ends too early")?;
        self.at += N;
        Ok(field)
    }

    pub(super) fn u8(&mut self) -> Result<u8, Malformed> {
        Ok(self.array::<1>()?[0])
    }

    pub(super) fn flag(&mut self) -> Result<bool, Malformed> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err("a flag that is neither 0 nor 1"),
        }
    }

    pub(super) fn u16(&mut self) -> Result<u16, Malformed> {
        Ok(u16::from_le_bytes(self.array()?))
    }

    pub(super) fn u32(&mut self) -> Result<u32, Malformed> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    pub(super) fn u64(&mut self) -> Result<u64, Malformed> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    pub(super) fn member_id(&mut self) -> Result<MemberId, Malformed> {
        MemberId::new(self.u64()?).ok_or("member id 0")
    }
}
