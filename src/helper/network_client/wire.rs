//! The wire format of Mako's network clients.
//!
//! | frame | content |
//! |---|---|
//! | request | length of the rest (u32), transaction id, procedure (i32), number of values, values (i32 or i64) |
//! | answer | length of the rest (u32), the same transaction id, error code |
//!
//! Transaction ids, error codes and the number of values have *variable length*: the leading one bits of the first byte
//! count the bytes that follow, and what remains is the number, the highest byte first, in two's complement. All others are
//! little-endian.

use std::sync::{Mutex, PoisonError};

/// Ten times the longest that Mako's own client sends.
pub const FRAME_BYTES_MAX: usize = 4 << 20;
const LENGTH_BYTES: usize = 4;
/// A client of 2026 asks whether the server lives.
const HEARTBEAT: i32 = i32::MIN;

/// Error codes, the system's numbers. Each fits one byte of variable length.
pub const OK: u8 = 0;
/// ENOENT: no such procedure.
pub const UNKNOWN: u8 = 2;
/// EAGAIN: nobody takes the requests.
pub const FULL: u8 = 11;
/// EINVAL: the arguments are no list of values.
pub const MALFORMED: u8 = 22;

/// What a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "YCSB's two transactions, then TPC-C's five")]
pub enum RequestKind {
    Rmw,
    Read,
    NewOrder,
    Payment,
    Delivery,
    OrderStatus,
    StockLevel,
}

impl RequestKind {
    /// In the order of Mako's service.
    pub const ALL: [Self; 7] = [
        Self::Rmw,
        Self::Read,
        Self::NewOrder,
        Self::Payment,
        Self::Delivery,
        Self::OrderStatus,
        Self::StockLevel,
    ];

    /// As in the names of Mako's functions.
    pub fn name(self) -> &'static str {
        ["rmw", "read", "new_order", "payment", "delivery", "order_status", "stock_level"]
            [self as usize]
    }

    fn value_bytes(self) -> usize {
        if matches!(self, Self::Rmw | Self::Read) {
            8
        } else {
            4
        }
    }
}

/// Mako draws its procedures' ids at random whenever it generates `network.h`. These are of its trees from August 2025 on.
const PROCEDURES: [[i32; RequestKind::ALL.len()]; 9] = [
    [0x448bbff4, 0x3fc91b8a, 0x53a42839, 0x628fc628, 0x3bbd3d23, 0x3477fa83, 0x536edfc2],
    [0x363da7b0, 0x398e536e, 0x1b6e0eea, 0x519571cf, 0x1d8d8152, 0x32eef829, 0x57e8e275],
    [0x501a4bd6, 0x29021dfd, 0x56a4f50a, 0x4d46bb07, 0x2d078ab2, 0x6da87d5d, 0x2a79c256],
    [0x21524de9, 0x36078b5a, 0x4da58142, 0x343cf22a, 0x5cf0aaac, 0x5711069e, 0x69916666],
    // Commits ca990cca, 261415a0, d05f8b2e, 9b33e360 and b362dc08 of the fork
    // angad-singh97/luigi-db, from October and November 2025.
    [0x4dfdfcb6, 0x1730b76d, 0x41374910, 0x258f2f91, 0x29ef762f, 0x68fdd0bc, 0x297adf69],
    [0x208fed4a, 0x32836534, 0x681e10af, 0x2e16d939, 0x67678197, 0x41630aa2, 0x35e434a8],
    [0x257a17fd, 0x5f804ad9, 0x3f4ecdb5, 0x6cdfdfa2, 0x3a682f73, 0x5d3e6cc4, 0x5bc872c2],
    [0x669a1fd7, 0x4f41d4b6, 0x6496b84d, 0x10430b25, 0x2777e272, 0x404124e9, 0x6102d27d],
    [0x5803e914, 0x55a152ee, 0x2515fa94, 0x5b03a8b7, 0x6eaeb656, 0x3586b330, 0x6765e44d],
];

/// Those that the host has named, for another tree. The last one for a kind counts, before [`PROCEDURES`].
static NAMED: Mutex<[Option<i32>; RequestKind::ALL.len()]> = Mutex::new([None; 7]);

/// From now on requests of this kind also come under this id.
pub fn name_procedure(kind: RequestKind, id: i32) {
    NAMED.lock().unwrap_or_else(PoisonError::into_inner)[kind as usize] = Some(id);
}

fn kind_of(procedure: i32) -> Option<RequestKind> {
    let named = *NAMED.lock().unwrap_or_else(PoisonError::into_inner);
    let is_it = |id: &i32| *id == procedure;
    let place = named.iter().position(|id| id.as_ref().is_some_and(is_it));
    let place = place.or_else(|| PROCEDURES.iter().find_map(|ids| ids.iter().position(is_it)));
    place.map(|place| RequestKind::ALL[place])
}

/// A whole frame of a client, without its length.
#[derive(Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// Its id, as the client wrote it.
    pub transaction: &'a [u8],
    /// What it is about.
    pub content: Content,
    /// So many bytes of the connection.
    pub bytes: usize,
}

/// What a frame is about.
#[derive(Debug, PartialEq, Eq)]
pub enum Content {
    /// The parameters of one or many transactions.
    Request(RequestKind, Vec<i64>),
    /// To be answered, and nothing else.
    Heartbeat,
    /// A procedure that nobody knows.
    Unknown(i32),
    /// The arguments of this kind of request are no list of values.
    Malformed(RequestKind),
}

/// The frame that a connection's bytes begin with; `None`: more bytes are needed.
///
/// # Errors
/// What is wrong with them. Where the next frame begins is then unknown.
pub fn read_frame(bytes: &[u8]) -> Result<Option<Frame<'_>>, String> {
    let Some((length, rest)) = bytes.split_first_chunk() else { return Ok(None) };
    let length = u32::from_le_bytes(*length) as usize;
    if length > FRAME_BYTES_MAX {
        return Err(format!("a frame of {length} bytes; at most {FRAME_BYTES_MAX} are accepted"));
    }
    let Some(body) = rest.get(..length) else { return Ok(None) };
    let head = split_number(body).and_then(|(transaction, rest)| {
        let (procedure, arguments) = rest.split_first_chunk()?;
        Some((transaction, i32::from_le_bytes(*procedure), arguments))
    });
    let Some((transaction, procedure, arguments)) = head else {
        return Err(format!("a frame of {length} bytes, too short for a request"));
    };
    let content = match kind_of(procedure) {
        Some(kind) => match read_values(arguments, kind.value_bytes()) {
            Some(values) => Content::Request(kind, values),
            None => Content::Malformed(kind),
        },
        None if procedure == HEARTBEAT => Content::Heartbeat,
        None => Content::Unknown(procedure),
    };
    Ok(Some(Frame { transaction, content, bytes: LENGTH_BYTES + length }))
}

/// Appends the answer to a transaction.
pub fn answer(transaction: &[u8], code: u8, answers: &mut Vec<u8>) {
    let length = transaction.len() as u32 + 1;
    answers.extend_from_slice(&length.to_le_bytes());
    answers.extend_from_slice(transaction);
    answers.push(code);
}

/// A number of variable length, and what is behind it.
fn split_number(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    bytes.split_at_checked(bytes.first()?.leading_ones() as usize + 1)
}

fn read_values(arguments: &[u8], value_bytes: usize) -> Option<Vec<i64>> {
    let (number, values) = split_number(arguments)?;
    let is_whole = read_count(number)?.checked_mul(value_bytes)? == values.len();
    let value = |bytes: &[u8]| match bytes.try_into() {
        Ok(wide) => i64::from_le_bytes(wide),
        Err(_) => i64::from(i32::from_le_bytes(bytes.try_into().expect("of four bytes"))),
    };
    is_whole.then(|| values.chunks_exact(value_bytes).map(value).collect())
}

/// `None` for a negative one, and for one of eight or nine bytes: no frame has so many values.
fn read_count(number: &[u8]) -> Option<usize> {
    let (first, rest) = number.split_first().filter(|(_, rest)| rest.len() < 7)?;
    let number_bits = 7 * number.len() as u32;
    let first = usize::from(first & (0xff >> number.len()));
    let count = rest.iter().fold(first, |count, byte| count << 8 | usize::from(*byte));
    (count >> (number_bits - 1) == 0).then_some(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_each_length_are_read_and_negative_or_endless_ones_are_not() {
        for (bytes, count) in [
            (&[0x00][..], Some(0)),
            (&[0x3f], Some(63)),
            (&[0x7f], None),
            (&[0x80, 0x40], Some(64)),
            (&[0x9f, 0xff], Some(8191)),
            (&[0xbf, 0xff], None),
            (&[0xc0, 0x20, 0x00], Some(8192)),
            (&[0xe0, 0x10, 0x00, 0x00], Some(1 << 20)),
            (&[0xf0, 0x08, 0x00, 0x00, 0x00], Some(1 << 27)),
            (&[0xf7, 0xff, 0xff, 0xff, 0xff], None),
            (&[0xfc, 0, 0, 0, 0, 0, 1], Some(1)),
            (&[0xfe, 0, 0, 0, 0, 0, 0, 1], None),
            (&[0xff, 0, 0, 0, 0, 0, 0, 0, 1], None),
        ] {
            assert_eq!(split_number(bytes), Some((bytes, &[][..])), "{bytes:x?}");
            assert_eq!(read_count(bytes), count, "{bytes:x?}");
        }
        assert_eq!((split_number(&[]), split_number(&[0x80])), (None, None));
    }

    #[test]
    fn no_id_stands_for_two_kinds() {
        let mut ids = PROCEDURES.concat();
        ids.push(HEARTBEAT);
        ids.sort_unstable();
        ids.dedup();
        assert_eq!(ids.len(), PROCEDURES.len() * RequestKind::ALL.len() + 1);
    }
}
