//! An entry without the host's bytes. It is enough for counting slots and following timestamps.
//!
//! Outlines exist only in memory, so they belong to no format.
//!
//! ```text
//! outline = the entry up to its body, with `KIND_OUTLINE` added | the body's original length u32
//! ```

use bytes::{BufMut, Bytes};

use super::{body_offset, Body, Payload, PayloadError, KIND_COMPRESSED, KIND_OUTLINE};

/// Appends the outline of `entry`. Returns false, and appends nothing, if the entry is damaged or
/// has no bytes of the host.
pub fn write(entry: &Bytes, out: &mut Vec<u8>) -> bool {
    let length = match Payload::parse(entry) {
        Ok(Payload::Logs { logs, .. }) => logs.byte_len(),
        Ok(Payload::Fragment { fragment, .. }) => fragment.bytes.len(),
        _ => return false,
    };
    let (Some(offset), Ok(length)) = (body_offset(entry), u32::try_from(length)) else {
        return false;
    };
    out.put_u8(entry[0] | KIND_OUTLINE);
    out.put_slice(&entry[1..offset]);
    out.put_u32_le(length);
    true
}

pub fn is_outline(entry: &[u8]) -> bool {
    original_len(entry).is_some()
}

/// Like [`Payload::parse`], but each body has only its length. It must never be delivered.
pub fn parse(outline: &Bytes) -> Result<Payload, PayloadError> {
    let (_, length) = lengths(outline).ok_or(PayloadError("not an outline"))?;
    Payload::parse_with(outline, KIND_COMPRESSED | KIND_OUTLINE, |_| Ok(Body::omitted(length)))
}

/// The length of the entry before it was compressed and outlined, if this is an outline.
pub(super) fn original_len(outline: &[u8]) -> Option<usize> {
    lengths(outline).map(|(head, body)| head + body)
}

/// The lengths of the part before the body, and of the original body.
fn lengths(outline: &[u8]) -> Option<(usize, usize)> {
    if outline.first()? & KIND_OUTLINE == 0 {
        return None;
    }
    let offset = body_offset(outline)?;
    Some((offset, u32::from_le_bytes(outline[offset..].try_into().ok()?) as usize))
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;
    use crate::ids::{PartitionId, ProcessId, RunId};
    use crate::types::link::Compression;
    use crate::types::payload::codec::Encoder;
    use crate::types::payload::{
        self, compress, encode_control, implied_level, timed_fragments, Chunk, ChunkWriter, Origin,
    };

    const ORIGIN: Origin = Origin { process: ProcessId(3), run: RunId(7) };
    const PARTITION: PartitionId = PartitionId(2);

    /// Whole logs and fragments, with and without timestamps and compression.
    fn entries() -> Vec<Bytes> {
        let (log, allocate) = ([1; 2_500], BytesMut::with_capacity);
        let mut chunks = Vec::new();
        for timestamp in [0, 9] {
            let mut writer = ChunkWriter::for_log(ORIGIN, PARTITION, &log, timestamp, allocate);
            writer.push_timed(&log, timestamp);
            writer.push_timed(&[], timestamp);
            chunks.push(writer.seal());
            chunks.extend(timed_fragments(ORIGIN, PARTITION, &log, timestamp, 1_000, allocate));
        }
        let mut encoder = Encoder::new(Compression::Lz4);
        let mut entries = Vec::new();
        for chunk in chunks {
            entries.push(compress(&chunk, &mut encoder, allocate).unwrap().bytes);
            entries.push(chunk.bytes);
        }
        entries
    }

    fn outline_of(entry: &Bytes) -> Option<Bytes> {
        let mut outline = Vec::new();
        write(entry, &mut outline).then(|| outline.into())
    }

    fn without_bytes(mut payload: Payload) -> String {
        let body = match &mut payload {
            Payload::Logs { logs, .. } => logs.body_mut(),
            Payload::Fragment { fragment, .. } => &mut fragment.bytes,
            _ => panic!("no body"),
        };
        *body = Body::omitted(body.len());
        format!("{payload:?}")
    }

    #[test]
    fn an_outline_says_everything_about_its_entry_except_for_the_bytes() {
        for entry in entries() {
            let outline = outline_of(&entry).unwrap();
            assert!(is_outline(&outline) && !is_outline(&entry) && outline.len() <= 48);
            let expected = without_bytes(Payload::parse(&entry).unwrap());
            assert_eq!(format!("{:?}", parse(&outline).unwrap()), expected);
            assert_eq!(implied_level(&outline), implied_level(&entry));
            assert_eq!(payload::original_len(&outline), payload::original_len(&entry));
        }
    }

    #[test]
    fn an_outline_is_never_taken_for_an_entry() {
        for entry in entries() {
            assert!(Payload::parse(&outline_of(&entry).unwrap()).is_err());
            assert!(parse(&entry).is_err());
        }
    }

    #[test]
    fn entries_without_logs_and_damaged_ones_have_no_outline() {
        let promise = Chunk::promise(ORIGIN, PARTITION, 5).bytes;
        let truncated = entries()[1].slice(..22);
        for entry in [Bytes::new(), promise, encode_control(ORIGIN, &[1; 100]), truncated] {
            assert_eq!(outline_of(&entry), None);
        }
    }
}
