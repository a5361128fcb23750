//! The wire format of the handshake. Its layout is the same in all releases.
//!
//! Byte 11 has the [`Role`] in two bits and the [`Claims`] in five. The last bit is reserved for a
//! feature of a link: all releases send 0 and ignore it.

use crate::ids::{Level, Levels, ProcessId, RunId};
use crate::types::checksum::crc32c;

/// The size of a greeting in all releases.
pub const GREETING_BYTES: usize = 48;

/// The version of the frames at level 0. A greeting adds the shard's level to it, so that a release
/// without levels sees another protocol and stays out.
pub const PROTOCOL_VERSION: u16 = 6;

/// The receiver in the hello of an inquiry. No process has this id.
pub const ANYONE: ProcessId = ProcessId(u16::MAX);

/// The sender and the receiver on a connection between two shards. No process has this id.
pub const OTHER_SHARD: ProcessId = ProcessId(u16::MAX - 1);

const MAGIC: [u8; 8] = *b"\x93mkraft\n";
/// A name tag may arrive where a greeting is expected.
pub(super) const NAME_TAG_MAGIC: [u8; 8] = *b"\x93mkname\n";

/// Why a connection was refused. The numbers are part of the wire format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Refusal {
    /// The bytes are not a greeting.
    NotAGreeting = 1,
    /// A greeting, damaged on the way.
    Damaged = 2,
    /// Another protocol version, or a level that one side does not support.
    Version = 3,
    /// Another topology: other configuration files, or another shard.
    Fingerprint = 4,
    /// The topology has no such process.
    UnknownProcess = 5,
    /// The sender was looking for another process.
    WrongReceiver = 6,
    /// The lower process dialled.
    WrongDirection = 7,
    /// Another incarnation of the same process is connected and alive.
    Claimed = 8,
    /// The connection is plaintext, and the receiver requires TLS from this sender.
    Plaintext = 9,
    /// The sender's certificate is not valid for the process that it claims to be.
    Certificate = 10,
    /// The shards have different names, or an empty process lacks the name.
    Name = 11,
}

impl Refusal {
    fn from_number(number: u8) -> Option<Self> {
        use Refusal::*;
        [
            NotAGreeting,
            Damaged,
            Version,
            Fingerprint,
            UnknownProcess,
            WrongReceiver,
            WrongDirection,
            Claimed,
            Plaintext,
            Certificate,
            Name,
        ]
        .into_iter()
        .find(|refusal| *refusal as u8 == number)
    }
}

/// The purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// An inquiry, or a connection between shards.
    Single = 0,
    /// The control connection of a link.
    Control = 1,
    /// A bulk connection on which the dialling side sends.
    BulkFromDialler = 2,
    /// A bulk connection on which the accepting side sends.
    BulkToDialler = 3,
}

/// What a greeting reveals even to a process that refuses it. Earlier releases send the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Claims {
    /// The sender has `raft.shard_name`.
    pub is_named: bool,
    /// Whether it takes part in a lineage that has begun.
    pub has_lineage: Option<bool>,
    /// It runs 0.7.0 or later. The levels cannot tell, because 0.6.0 offers the same ones.
    pub is_current: bool,
}

impl Claims {
    const NAMED: u8 = 4;
    const KNOWS_LINEAGE: u8 = 8;
    const HAS_LINEAGE: u8 = 16;
    /// Without both bits, 0.7.0 sends neither published texts nor reports about disks.
    const CURRENT: u8 = 32 | 64;

    fn bits(self) -> u8 {
        let lineage = |has| Self::KNOWS_LINEAGE | if has { Self::HAS_LINEAGE } else { 0 };
        self.has_lineage.map_or(0, lineage)
            | if self.is_named { Self::NAMED } else { 0 }
            | if self.is_current { Self::CURRENT } else { 0 }
    }

    fn from_bits(bits: u8) -> Self {
        let has = |bit| bits & bit == bit;
        Self {
            is_named: has(Self::NAMED),
            has_lineage: has(Self::KNOWS_LINEAGE).then(|| has(Self::HAS_LINEAGE)),
            is_current: has(Self::CURRENT),
        }
    }
}

/// What this process says about itself in its greetings.
#[derive(Debug, Clone, Copy)]
pub struct Identity {
    /// The process.
    pub me: ProcessId,
    /// Its incarnation.
    pub run: RunId,
    /// The fingerprint of its topology and groups.
    pub fingerprint: u64,
    /// The levels that it supports.
    pub levels: Levels,
    /// The level that peers must support.
    pub required: Level,
    /// Whether it has a name and a lineage.
    pub claims: Claims,
}

/// The one message that each side sends in a handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Greeting {
    /// The sender's protocol version, plus its shard's level.
    pub version: u16,
    /// `None` in a hello, and in an answer that accepts it.
    pub refusal: Option<Refusal>,
    /// The process that sends it.
    pub sender: ProcessId,
    /// [`ANYONE`] in an inquiry, and in the refusal of an unreadable hello.
    pub receiver: ProcessId,
    /// The sender's fingerprint, or on a bulk connection the token of its link.
    pub fingerprint: u64,
    /// The sender's incarnation.
    pub run: RunId,
    /// With [`Refusal::Claimed`], the connected incarnation. With `raft.moved_from`, release
    /// 0.7.0 puts its current fingerprint here, and the former one into `fingerprint`. Otherwise 0.
    pub holder: u64,
    /// The levels that the sender supports. Releases without levels send 0 to 0.
    pub levels: Levels,
    /// What the connection is for.
    pub role: Role,
    /// Whether the sender has a name and a lineage.
    pub claims: Claims,
}

impl Greeting {
    /// `identity`'s hello to `receiver`, or the answer that accepts one.
    pub fn hello(identity: Identity, receiver: ProcessId) -> Self {
        Self {
            version: PROTOCOL_VERSION.saturating_add(identity.required.0),
            refusal: None,
            sender: identity.me,
            receiver,
            fingerprint: identity.fingerprint,
            run: identity.run,
            holder: 0,
            levels: identity.levels,
            role: Role::Single,
            claims: identity.claims,
        }
    }

    /// The hello and the answer of a bulk connection for the link with this token.
    pub fn join(identity: Identity, receiver: ProcessId, role: Role, token: u64) -> Self {
        Self { role, fingerprint: token, ..Self::hello(identity, receiver) }
    }

    /// The hello and the answer on a connection between two shards, which compare nothing here.
    pub fn between_shards(identity: Identity) -> Self {
        let (me, fingerprint, required) = (OTHER_SHARD, 0, Level(0));
        Self::hello(Identity { me, fingerprint, required, ..identity }, OTHER_SHARD)
    }

    /// The fingerprint of the files with which the sender was started.
    pub(super) fn files(&self) -> u64 {
        if self.refusal.is_none() && self.holder != 0 {
            self.holder
        } else {
            self.fingerprint
        }
    }

    /// `identity`'s refusal of what `receiver` said.
    pub fn refusal(identity: Identity, receiver: ProcessId, refused: Refused) -> Self {
        let holder = refused.holder.map_or(0, |run| run.0);
        Self { refusal: Some(refused.reason), holder, ..Self::hello(identity, receiver) }
    }

    /// A refusal for a sender that has not proved who it is. It reveals nothing about the shard.
    pub fn anonymous_refusal(reason: Refusal) -> Self {
        let (nobody, levels) = (ANYONE, Levels { min: Level(0), max: Level(0) });
        let blank = Identity {
            me: nobody,
            run: RunId(0),
            fingerprint: 0,
            levels,
            required: Level(0),
            claims: Claims::default(),
        };
        Self::refusal(blank, nobody, reason.into())
    }

    /// Little-endian, with a CRC32C of everything before it at the end.
    pub fn encode(&self) -> [u8; GREETING_BYTES] {
        let mut bytes = [0; GREETING_BYTES];
        bytes[0..8].copy_from_slice(&MAGIC);
        bytes[8..10].copy_from_slice(&self.version.to_le_bytes());
        bytes[10] = self.refusal.map_or(0, |refusal| refusal as u8);
        bytes[11] = self.role as u8 | self.claims.bits();
        bytes[12..14].copy_from_slice(&self.sender.0.to_le_bytes());
        bytes[14..16].copy_from_slice(&self.receiver.0.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.fingerprint.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.run.0.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.holder.to_le_bytes());
        bytes[40..42].copy_from_slice(&self.levels.min.0.to_le_bytes());
        bytes[42..44].copy_from_slice(&self.levels.max.0.to_le_bytes());
        let crc = crc32c(&bytes[..44]);
        bytes[44..48].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Accepts any protocol version.
    pub fn decode(bytes: &[u8; GREETING_BYTES]) -> Result<Self, Refusal> {
        if bytes[0..8] != MAGIC {
            return Err(Refusal::NotAGreeting);
        }
        if crc32c(&bytes[..44]) != u32::from_le_bytes(field(bytes, 44)) {
            return Err(Refusal::Damaged);
        }
        let level = |at| Level(u16::from_le_bytes(field(bytes, at)));
        let levels = Levels { min: level(40), max: level(42) };
        if levels.min > levels.max {
            return Err(Refusal::Damaged);
        }
        let refusal = match bytes[10] {
            0 => None,
            // An unknown reason comes from a later release.
            number => Some(Refusal::from_number(number).unwrap_or(Refusal::Version)),
        };
        Ok(Self {
            version: u16::from_le_bytes(field(bytes, 8)),
            refusal,
            sender: ProcessId(u16::from_le_bytes(field(bytes, 12))),
            receiver: ProcessId(u16::from_le_bytes(field(bytes, 14))),
            fingerprint: u64::from_le_bytes(field(bytes, 16)),
            run: RunId(u64::from_le_bytes(field(bytes, 24))),
            holder: u64::from_le_bytes(field(bytes, 32)),
            levels,
            role: [Role::Single, Role::Control, Role::BulkFromDialler, Role::BulkToDialler]
                [usize::from(bytes[11] & 3)],
            claims: Claims::from_bits(bytes[11]),
        })
    }

    /// The level that the sender requires.
    pub(super) fn required(&self) -> Level {
        Level(self.version.saturating_sub(PROTOCOL_VERSION))
    }

    /// The sender understands every message of this release.
    pub(super) fn has_current_protocol(&self) -> bool {
        self.claims.is_current && self.levels.contains(Level::CURRENT)
    }
}

fn field<const N: usize>(bytes: &[u8; GREETING_BYTES], at: usize) -> [u8; N] {
    bytes[at..at + N].try_into().expect("every field lies within the greeting")
}

/// Whether a greeting or a name tag can begin with these bytes. Other protocols are refused without waiting.
pub fn may_become_greeting(have: &[u8]) -> bool {
    let seen = have.len().min(MAGIC.len());
    have[..seen] == MAGIC[..seen] || have[..seen] == NAME_TAG_MAGIC[..seen]
}

/// A refusal with the details for its message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Refused {
    /// The cause.
    pub reason: Refusal,
    /// With [`Refusal::Claimed`], the connected incarnation.
    pub holder: Option<RunId>,
}

impl From<Refusal> for Refused {
    fn from(reason: Refusal) -> Self {
        Self { reason, holder: None }
    }
}
