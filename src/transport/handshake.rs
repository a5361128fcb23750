//! Who may connect to whom: the greeting that both sides of a new connection send, and the reasons to
//! refuse one. Pure: bytes and values, no sockets.
//!
//! Of two processes the one with the higher id dials. It sends its greeting first; the other answers with
//! its own, or with a refusal, which is a greeting with a reason in it, so that both sides can
//! tell their operator why, with the values of both.

use crate::types::checksum::crc32c;
use crate::ids::{Files, Level, Levels, ProcessId, RunId};

/// Every greeting has this size, in all versions: the layout never changes, the version counts
/// what follows it.
pub const GREETING_BYTES: usize = 48;
/// Why a plaintext peer is refused.
pub(super) const TLS_REQUIRED: &str = "it does not use TLS, which is required here";

/// Of the frames that follow the greeting, in a shard at level 0. The shard's level is added to it: a process that knows no
/// levels takes that for another protocol, stays out, and says both numbers.
pub const PROTOCOL_VERSION: u16 = 6;

/// The receiver in the hello of an inquiry. No process has this id.
pub(super) const ANYONE: ProcessId = ProcessId(u16::MAX);

const MAGIC: [u8; 8] = *b"\x93mkraft\n";

/// Why a connection was refused. The number travels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Refusal {
    /// The bytes are not a greeting.
    NotAGreeting = 1,
    /// A greeting, damaged on the way.
    Damaged = 2,
    /// Another protocol version, or a level that one of the two does not speak.
    Version = 3,
    /// Another topology: other configuration files, or another shard.
    Fingerprint = 4,
    /// The topology has no such process.
    UnknownProcess = 5,
    /// The sender was looking for another process.
    WrongReceiver = 6,
    /// The lower process dialled.
    WrongDirection = 7,
    /// Another run of the same process is connected and alive.
    Claimed = 8,
    /// The connection is plaintext, and the receiver requires TLS.
    Plaintext = 9,
    /// The sender's certificate is not valid for the process that it claims to be.
    Certificate = 10,
}

impl Refusal {
    fn from_number(number: u8) -> Option<Self> {
        use Refusal::*;
        [NotAGreeting, Damaged, Version, Fingerprint, UnknownProcess, WrongReceiver, WrongDirection, Claimed, Plaintext, Certificate]
            .into_iter()
            .find(|refusal| *refusal as u8 == number)
    }
}

/// What a connection is for. The number travels in two bits that earlier releases leave at 0 and ignore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The only connection of its link.
    Single = 0,
    /// The control connection of a link that bulk connections may join.
    Control = 1,
    /// A bulk connection on which the dialling side sends.
    BulkFromDialler = 2,
    /// A bulk connection on which the accepting side sends.
    BulkToDialler = 3,
}

/// Who this process is, in its greetings.
#[derive(Debug, Clone, Copy)]
pub struct Identity {
    /// The process.
    pub me: ProcessId,
    /// Its run.
    pub run: RunId,
    /// Of its topology and groups.
    pub fingerprint: u64,
    /// The same of the files that the shard had before, while processes may have them still.
    pub former: Option<u64>,
    /// What it speaks.
    pub levels: Levels,
    /// The shard's level, once it is known: others must speak it too.
    pub required: Option<Level>,
}

/// What either side says first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Greeting {
    /// The sender's protocol version, plus its shard's level.
    pub version: u16,
    /// `None`: a hello.
    pub refusal: Option<Refusal>,
    /// Who says it.
    pub sender: ProcessId,
    /// To whom. In a refusal of something unreadable: 65535.
    pub receiver: ProcessId,
    /// Of the sender's topology and groups. On a bulk connection: the token of its link.
    pub fingerprint: u64,
    /// The sender's run.
    pub run: RunId,
    /// With [`Refusal::Claimed`]: the run that holds the place. In a hello: the fingerprint of the sender's own files, where
    /// `fingerprint` is that of the former ones; else 0. Versions that know no former files ignore it there.
    pub holder: u64,
    /// What the sender speaks. Versions that know no levels say 0 to 0.
    pub levels: Levels,
    /// What the connection is for.
    pub role: Role,
}

impl Greeting {
    /// `identity`'s hello to `receiver`.
    pub fn hello(identity: Identity, receiver: ProcessId) -> Self {
        Self {
            version: PROTOCOL_VERSION.saturating_add(identity.required.map_or(0, |level| level.0)),
            refusal: None,
            sender: identity.me,
            receiver,
            fingerprint: identity.former.unwrap_or(identity.fingerprint),
            run: identity.run,
            holder: identity.former.map_or(0, |_| identity.fingerprint),
            levels: identity.levels,
            role: Role::Single,
        }
    }

    /// What either side of a bulk connection says, to join the link with this token.
    pub fn join(identity: Identity, receiver: ProcessId, role: Role, token: u64) -> Self {
        Self { role, fingerprint: token, holder: 0, ..Self::hello(identity, receiver) }
    }

    /// `identity`'s answer to a hello that it has judged: with the fingerprint that the other side knows.
    pub fn answer(identity: Identity, hello: &Greeting) -> Self {
        let answer = Self::hello(identity, hello.sender);
        if hello.fingerprint == identity.fingerprint {
            return Self { fingerprint: identity.fingerprint, ..answer };
        }
        answer
    }

    /// Of the files that the sender was started with.
    fn files(&self) -> u64 {
        if self.refusal.is_none() && self.holder != 0 { self.holder } else { self.fingerprint }
    }

    /// `identity`'s refusal of what `receiver` said.
    pub fn refusal(identity: Identity, receiver: ProcessId, refused: Refused) -> Self {
        let holder = refused.holder.map_or(0, |run| run.0);
        let fingerprint = identity.fingerprint;
        Self { refusal: Some(refused.reason), fingerprint, holder, ..Self::hello(identity, receiver) }
    }

    /// A refusal for a sender that has not proved who it is. It reveals nothing about the shard.
    pub fn anonymous_refusal(reason: Refusal) -> Self {
        let (nobody, levels) = (ProcessId(u16::MAX), Levels { min: Level(0), max: Level(0) });
        let blank = Identity { me: nobody, run: RunId(0), fingerprint: 0, former: None, levels, required: None };
        Self::refusal(blank, nobody, reason.into())
    }

    /// Little-endian, with a CRC32C of everything before it at the end.
    pub fn encode(&self) -> [u8; GREETING_BYTES] {
        let mut bytes = [0; GREETING_BYTES];
        bytes[0..8].copy_from_slice(&MAGIC);
        bytes[8..10].copy_from_slice(&self.version.to_le_bytes());
        bytes[10] = self.refusal.map_or(0, |refusal| refusal as u8);
        bytes[11] = self.role as u8;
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

    /// The greeting in `bytes`; its version may be another than ours.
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
            // A reason that only a newer version knows: the version is then what separates us.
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
            role: [Role::Single, Role::Control, Role::BulkFromDialler, Role::BulkToDialler][usize::from(bytes[11] & 3)],
        })
    }

    /// The level of the sender's shard, where it is above 0.
    fn required(&self) -> Option<Level> {
        self.version.checked_sub(PROTOCOL_VERSION).filter(|level| *level > 0).map(Level)
    }
}

fn field<const N: usize>(bytes: &[u8; GREETING_BYTES], at: usize) -> [u8; N] {
    bytes[at..at + N].try_into().expect("every field lies within the greeting")
}

/// Whether the first `have` bytes can still become a greeting: garbage is refused as soon as it shows.
pub fn may_become_greeting(have: &[u8]) -> bool {
    let seen = have.len().min(MAGIC.len());
    have[..seen] == MAGIC[..seen]
}

/// A refusal with what its text needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Refused {
    /// Why.
    pub reason: Refusal,
    /// With [`Refusal::Claimed`]: the run that holds the place.
    pub holder: Option<RunId>,
}

impl From<Refusal> for Refused {
    fn from(reason: Refusal) -> Self {
        Self { reason, holder: None }
    }
}

/// `None`: the sender belongs to another shard, for all that its files say. Two that only have the same former files are
/// not of one shard: each may have put another process in the same place.
pub fn compare_files(hello: &Greeting, ours: Identity) -> Option<Files> {
    let theirs = hello.files();
    if theirs == ours.fingerprint {
        Some(Files::Same)
    } else if Some(theirs) == ours.former {
        Some(Files::Former)
    } else if hello.refusal.is_none() && hello.fingerprint == ours.fingerprint {
        Some(Files::Later)
    } else {
        None
    }
}

/// Judges a hello. `dialled`: whom we dialled, `None` when they dialled us. `known`: is it in our topology?
/// Another run's claim is judged by the room, which knows the present connections.
pub fn judge(hello: &Greeting, ours: Identity, dialled: Option<ProcessId>, known: bool) -> Result<(), Refused> {
    let reason = if hello.version < PROTOCOL_VERSION {
        Refusal::Version
    } else if compare_files(hello, ours).is_none() {
        Refusal::Fingerprint
    } else if !known {
        Refusal::UnknownProcess
    } else if hello.receiver != ours.me || dialled.is_some_and(|process| process != hello.sender) {
        Refusal::WrongReceiver
    } else if dialled.is_none() && hello.sender < ours.me {
        Refusal::WrongDirection
    } else if level_between(ours, hello).is_some() {
        Refusal::Version
    } else {
        return Ok(());
    };
    Err(reason.into())
}

/// The level of the shard, where only one of the two speaks it.
fn level_between(ours: Identity, theirs: &Greeting) -> Option<Level> {
    let they_lack = ours.required.filter(|level| !theirs.levels.contains(*level));
    they_lack.or_else(|| theirs.required().filter(|level| !ours.levels.contains(*level)))
}

/// The operator's words about a connection of which only one side speaks the shard's `level`.
pub fn explain_levels(ours: Levels, theirs: Levels, level: Level) -> String {
    let (who, speaks) = if theirs.contains(level) { ("this process", ours) } else { ("it", theirs) };
    let remedy = if speaks.max < level {
        format!("upgrade {who}, or raise its raft.level_max")
    } else {
        format!("{who} is too new, so upgrade the shard's other processes first")
    };
    format!("it speaks {theirs}, this process {ours}, and the shard is at {level}: {remedy}")
}

fn explain_versions(ours: Identity, theirs: &Greeting) -> String {
    match level_between(ours, theirs).filter(|_| theirs.version >= PROTOCOL_VERSION) {
        Some(level) => explain_levels(ours.levels, theirs.levels, level),
        None => format!("it speaks protocol version {}, this process version {PROTOCOL_VERSION}", theirs.version),
    }
}

/// The operator's line where the refusal was decided. `theirs`: what they said, if it was readable.
pub fn explain_refusing(refused: Refused, ours: Identity, theirs: Option<&Greeting>, claim_ms: u64) -> String {
    let Some(theirs) = theirs else {
        return match refused.reason {
            Refusal::Damaged => "its greeting was damaged on the way".into(),
            _ => "what it sent is not this protocol".into(),
        };
    };
    match refused.reason {
        Refusal::Version => explain_versions(ours, theirs),
        Refusal::Fingerprint => fingerprints(ours, theirs),
        Refusal::UnknownProcess => {
            let remedy = match compare_files(theirs, ours) {
                Some(Files::Later) => ": it has later files; restart this process with those",
                _ => "",
            };
            format!("it says it is {}, which this topology does not have{remedy}", theirs.sender)
        }
        Refusal::WrongReceiver => format!(
            "{} was looking for {} here, but this is {}: two addresses are mixed up",
            theirs.sender, theirs.receiver, ours.me
        ),
        Refusal::WrongDirection => {
            format!("{} dialled, but of two processes the higher one dials", theirs.sender)
        }
        Refusal::Claimed => format!(
            "two processes claim to be {}: incarnation {} was refused, because incarnation {} was heard within the last {claim_ms} ms",
            theirs.sender,
            theirs.run,
            refused.holder.map_or_else(|| "unknown".into(), |run| run.to_string())
        ),
        Refusal::NotAGreeting | Refusal::Damaged => "what it sent is not this protocol".into(),
        Refusal::Plaintext => TLS_REQUIRED.into(),
        Refusal::Certificate => "its certificate is for another process".into(),
    }
}

/// The operator's line where a refusal was received.
pub fn explain_refused(reason: Refusal, ours: Identity, theirs: &Greeting) -> String {
    match reason {
        Refusal::NotAGreeting | Refusal::Damaged => {
            "our greeting did not arrive as it was sent: something on the way changes bytes".into()
        }
        Refusal::Plaintext => "it requires TLS; set raft.tls here".into(),
        Refusal::Certificate => format!("by its files, our certificate is not valid for {}", ours.me),
        Refusal::Version => explain_versions(ours, theirs),
        Refusal::Fingerprint => fingerprints(ours, theirs),
        Refusal::UnknownProcess if ours.former == Some(theirs.fingerprint) => format!(
            "it still has the former files, which have no {}: restart it with the new ones; a new process starts when all others \
             have them",
            ours.me
        ),
        Refusal::UnknownProcess => format!(
            "its topology has no {}; mako-raft member list shows whether this process has been removed",
            ours.me
        ),
        Refusal::WrongReceiver => format!("that address belongs to {}: two addresses are mixed up", theirs.sender),
        Refusal::WrongDirection => "of two processes the higher one dials".into(),
        Refusal::Claimed => format!(
            "two processes claim to be {}: this is incarnation {}, but incarnation {:016x} is connected there and alive",
            ours.me, ours.run, theirs.holder
        ),
    }
}

fn fingerprints(ours: Identity, theirs: &Greeting) -> String {
    format!(
        "our topology has fingerprint {:016x}, theirs has {:016x}: the two processes were started with different \
         configuration files, or belong to different shards, or one is of an earlier version with raft.grouping: partition \
         (--raft-groups). Where this shard's files have changed, the new ones name the former ones: raft.moved_from. \
         After mako-raft member, start a new process with the output of mako-raft member list --yaml",
        ours.fingerprint,
        theirs.files()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(me: u16) -> Identity {
        Identity {
            me: ProcessId(me),
            run: RunId(0x77),
            fingerprint: 0xabcd,
            former: None,
            levels: levels(0, 1),
            required: None,
        }
    }

    fn levels(min: u16, max: u16) -> Levels {
        Levels { min: Level(min), max: Level(max) }
    }

    #[test]
    fn a_greeting_survives_its_bytes() {
        let refused = Refused { reason: Refusal::Claimed, holder: Some(RunId(9)) };
        for greeting in
            [Greeting::hello(identity(2), ProcessId(1)), Greeting::refusal(identity(2), ProcessId(1), refused)]
        {
            assert_eq!(Greeting::decode(&greeting.encode()), Ok(greeting));
        }
    }

    #[test]
    fn every_flipped_bit_of_a_greeting_is_noticed() {
        let good = Greeting::hello(identity(2), ProcessId(1)).encode();
        for bit in 0..GREETING_BYTES * 8 {
            let mut bad = good;
            bad[bit / 8] ^= 1 << (bit % 8);
            let expected = if bit < 64 { Refusal::NotAGreeting } else { Refusal::Damaged };
            assert_eq!(Greeting::decode(&bad), Err(expected), "bit {bit}");
        }
    }

    #[test]
    fn each_wrong_hello_is_refused_for_its_own_reason() {
        let hello = Greeting::hello(identity(2), ProcessId(1));
        let ours = identity(1);
        let reason = |hello: Greeting, dialled, known| judge(&hello, ours, dialled, known).err().map(|r| r.reason);
        assert_eq!(reason(hello, None, true), None);
        assert_eq!(reason(hello, None, false), Some(Refusal::UnknownProcess));
        assert_eq!(reason(Greeting { version: PROTOCOL_VERSION - 1, ..hello }, None, true), Some(Refusal::Version));
        assert_eq!(reason(Greeting { fingerprint: 1, ..hello }, None, true), Some(Refusal::Fingerprint));
        assert_eq!(reason(Greeting { receiver: ProcessId(0), ..hello }, None, true), Some(Refusal::WrongReceiver));
        assert_eq!(reason(Greeting { sender: ProcessId(0), ..hello }, None, true), Some(Refusal::WrongDirection));
        assert_eq!(reason(hello, Some(ProcessId(0)), true), Some(Refusal::WrongReceiver));
    }

    #[test]
    fn a_range_of_levels_that_ends_before_it_begins_is_damage() {
        let hello = Greeting::hello(identity(2), ProcessId(1));
        assert_eq!(Greeting::decode(&Greeting { levels: levels(2, 1), ..hello }.encode()), Err(Refusal::Damaged));
        assert!(Greeting::decode(&Greeting { levels: levels(2, 2), ..hello }.encode()).is_ok());
    }

    /// (what we speak, our shard's level, what they speak, their shard's level), and whom to upgrade.
    #[test]
    fn who_does_not_speak_the_shards_level_is_refused_by_either_side() {
        type Side = (Levels, Option<u16>);
        let cases: [(Side, Side, Option<&str>); 8] = [
            ((levels(0, 1), None), (levels(0, 0), None), None),
            ((levels(0, 1), Some(0)), (levels(0, 0), None), None),
            ((levels(0, 1), Some(1)), (levels(0, 0), None), Some("upgrade it,")),
            ((levels(0, 0), None), (levels(0, 1), Some(1)), Some("upgrade this process,")),
            ((levels(0, 1), None), (levels(0, 1), Some(1)), None),
            ((levels(0, 2), Some(1)), (levels(0, 2), Some(2)), None),
            ((levels(0, 1), Some(1)), (levels(2, 3), None), Some("it is too new")),
            ((levels(2, 3), None), (levels(0, 1), Some(1)), Some("this process is too new")),
        ];
        for ((our_levels, our), (their_levels, their), remedy) in cases {
            let ours = Identity { levels: our_levels, required: our.map(Level), ..identity(1) };
            let theirs = Identity { levels: their_levels, required: their.map(Level), ..identity(2) };
            let hello = Greeting::hello(theirs, ours.me);
            let refused = judge(&hello, ours, None, true).err();
            assert_eq!(refused.map(|refused| refused.reason), remedy.map(|_| Refusal::Version));
            let Some((refused, remedy)) = refused.zip(remedy) else { continue };
            let line = explain_refusing(refused, ours, Some(&hello), 300);
            let both = [our_levels.to_string(), their_levels.to_string()];
            assert!(both.iter().all(|levels| line.contains(levels)) && line.contains(remedy), "{line}");
        }
    }

    /// As versions greet that know of no former files: by one fingerprint, which has to be theirs.
    #[test]
    fn processes_with_the_former_and_with_the_new_files_are_one_shard() {
        let with = |me: u16, fingerprint: u64, former: Option<u64>| Identity { fingerprint, former, ..identity(me) };
        let (old, new, last) = (with(1, 0xa, None), with(1, 0xb, Some(0xa)), with(1, 0xb, None));
        let other_new = with(1, 0xc, Some(0xa));
        let cases = [
            (old, new, Some((Files::Later, Files::Former))),
            (new, new, Some((Files::Same, Files::Same))),
            (new, last, Some((Files::Same, Files::Same))),
            (old, last, None),
            (new, other_new, None),
            (last, other_new, None),
        ];
        for (one, other, expected) in cases {
            for (answers, dials, expected) in [(one, other, expected), (other, one, expected.map(|(a, b)| (b, a)))] {
                let dials = Identity { me: ProcessId(2), ..dials };
                let hello = Greeting::hello(dials, answers.me);
                assert_eq!(judge(&hello, answers, None, true).is_ok(), expected.is_some(), "{answers:?} {dials:?}");
                let answer = Greeting::answer(answers, &hello);
                let files = compare_files(&hello, answers).zip(compare_files(&answer, dials));
                assert_eq!(files, expected, "{answers:?} {dials:?}");
                let is_plain = answers.former.is_none() || dials.former.is_none();
                if expected.is_some() && is_plain && answers.fingerprint != dials.fingerprint {
                    assert_eq!(hello.fingerprint, answer.fingerprint, "what an earlier version compares");
                }
            }
        }
    }

    #[test]
    fn a_new_process_that_comes_too_early_is_told_who_has_the_former_files() {
        let (old, new) = (identity(1), Identity { fingerprint: 0xb, former: Some(0xabcd), ..identity(3) });
        let hello = Greeting::hello(new, old.me);
        let refused = judge(&hello, old, None, false).unwrap_err();
        let here = explain_refusing(refused, old, Some(&hello), 300);
        assert!(here.contains("restart this process with those"), "{here}");
        let there = explain_refused(refused.reason, new, &Greeting::refusal(old, new.me, refused));
        assert!(there.contains("restart it with the new ones; a new process starts when all others have them"), "{there}");
    }

    #[test]
    fn both_sides_of_a_refused_fingerprint_read_both_values() {
        let (ours, theirs) = (identity(1), Identity { fingerprint: 0xfeed, ..identity(2) });
        let here =
            explain_refusing(Refusal::Fingerprint.into(), ours, Some(&Greeting::hello(theirs, ours.me)), 300);
        let there = explain_refused(Refusal::Fingerprint, theirs, &Greeting::hello(ours, theirs.me));
        for line in [here, there] {
            assert!(line.contains("000000000000abcd") && line.contains("000000000000feed"), "{line}");
        }
    }
}
