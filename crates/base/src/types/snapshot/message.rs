//! The snapshot messages, and their encoding.
//!
//! The bytes of a snapshot travel as [`StateMessage`](crate::types::message::StateMessage), which
//! replicas of level 2 also understand.

use bytes::{BufMut as _, BytesMut};

use crate::types::ids::{LogIndex, PartitionId, Term};
use crate::types::reader::{Malformed, Reader};

use super::{DatabaseState, Manifest, SnapshotId};

/// Whether a replica can save a snapshot, from worst to best.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SaveAbility {
    /// It cannot, or its last save failed a moment ago.
    #[default]
    Unable,
    /// Its database is speculative and its host has declared nothing.
    LastResort,
    /// It leads, and would have to pause its host.
    WithPause,
    /// It can when its present save, fetch, load or replay is complete.
    Later,
    /// It can.
    Now,
}

/// A save in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SaveProgress {
    /// `None` while the replica waits for an entry at which no fragmented log is open.
    pub index: Option<LogIndex>,
    /// The bytes written so far.
    pub bytes: u64,
}

/// A snapshot that a replica lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Need {
    /// Any snapshot with at least this index will do.
    pub index: LogIndex,
    /// A database or an operator waits for it. Otherwise it is only needed for compaction.
    pub is_urgent: bool,
}

/// How much of a snapshot has been saved or transferred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DraftProgress {
    /// The bytes so far.
    pub bytes: u64,
    /// The size of the snapshot, or 0 until that is known.
    pub total_bytes: u64,
}

/// A replica's consent to the pacing of saves and transfers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leeway {
    /// The time within which it should have its next snapshot, if it needs one.
    pub ms: Option<u64>,
    /// Its fetch in progress, for which its peers may wait.
    pub fetch: Option<DraftProgress>,
}

/// A stored snapshot that waits for its adoption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The snapshot.
    pub id: SnapshotId,
    /// The sender is the adopter: it asks its peers to store the snapshot, and the leader to log it.
    pub is_own: bool,
}

/// The snapshots that would spare a replica a long replay. It can do without them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplayAdvert {
    /// Its data directory should have a snapshot with at least this index, or 0.
    pub mark: LogIndex,
    /// It is far behind, and would load a snapshot with at least this index.
    pub shortcut: Option<LogIndex>,
    /// It has that snapshot, and loads it unless another replica comes first.
    pub is_about_to_load: bool,
}

/// What a replica has, does and needs. Each one replaces the last, so a lost one does no harm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Advert {
    /// The state of its database.
    pub database: DatabaseState,
    /// Whether it can save.
    pub ability: SaveAbility,
    /// Its save in progress.
    pub saving: Option<SaveProgress>,
    /// The duration of its last completed save, without the delays of pacing.
    pub last_save_ms: u64,
    /// The snapshot that it can serve.
    pub snapshot: Option<SnapshotId>,
    /// It can serve the committed entries after this index.
    pub entries_after: LogIndex,
    /// The snapshot that it lacks.
    pub need: Option<Need>,
    /// It asks its peers to retain the entries after this index, which its own log lacks.
    pub pin: Option<LogIndex>,
    /// It stores the acknowledged entries after this index until its host can take them.
    pub backlog_after: Option<LogIndex>,
    /// The snapshot that it has stored for an adoption.
    pub candidate: Option<Candidate>,
    /// `snapshot` is marked as not clean.
    pub is_snapshot_speculative: bool,
    /// The last check that confirmed `snapshot`, if its origin is recorded.
    pub snapshot_confirmed: Option<LogIndex>,
    /// A check has cast doubt on its database.
    pub is_in_doubt: bool,
    /// Its last save failed, or the next would not fit.
    pub has_failed_save: bool,
    /// `None` if something waits for a snapshot.
    pub leeway: Option<Leeway>,
    /// Its replay mark and its shortcut.
    pub replay: ReplayAdvert,
}

impl Advert {
    /// The part that fits the third encoding. Release 0.7.0 accepts only the shortest that fits.
    fn third_form(self) -> Self {
        Self { leeway: None, replay: ReplayAdvert::default(), ..self }
    }

    /// The part that fits the second encoding.
    fn second_form(self) -> Self {
        Self {
            snapshot_confirmed: None,
            is_in_doubt: false,
            has_failed_save: false,
            ..self.third_form()
        }
    }

    /// Delivery is behind, because of a save, a load or the replay after them.
    pub fn holds_backlog(&self) -> bool {
        self.backlog_after.is_some()
    }
}

/// A message between replicas of the same lineage.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "a peer message holds it in a box")]
pub enum SnapshotMessage {
    /// The sender's present state.
    Advert(Advert),
    /// Save at this index or later, provided that your ability is still at least this one.
    Save(LogIndex, SaveAbility),
    /// Starts the transfer with this number. The listed parts resume at an offset.
    Fetch(u64, SnapshotId, Vec<(PartitionId, u64)>),
    /// The first answer to `Fetch`.
    Manifest(u64, Manifest),
    /// Requests the committed entries after this index.
    FetchEntries(LogIndex),
    /// To the leader: the sender no longer vouches for the candidate that it has advertised.
    Withdraw(u64),
    /// The answer to the `Withdraw` with this number: the leader's term, and the end of its log.
    Withdrawn(u64, Term, LogIndex),
}

const ADVERT: u8 = 1;
const SAVE: u8 = 2;
const FETCH: u8 = 3;
const MANIFEST: u8 = 4;
const FETCH_ENTRIES: u8 = 5;
const ADVERT_WITH_MARKS: u8 = 6;
const WITHDRAW: u8 = 7;
const WITHDRAWN: u8 = 8;
const ADVERT_OF_LEVEL_8: u8 = 9;
const ADVERT_OF_LEVEL_11: u8 = 10;

/// No log is this long, so arithmetic on a peer's index cannot overflow.
const INDEX_MAX: u64 = u64::MAX / 2;

impl SnapshotMessage {
    pub(in crate::types) fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Advert(advert) if *advert != advert.third_form() => {
                out.put_u8(ADVERT_OF_LEVEL_11);
                put_advert_of_level_8(out, advert);
                put_option(out, advert.leeway.as_ref(), put_leeway);
                put_index(out, advert.replay.mark);
                put_option(out, advert.replay.shortcut, put_index);
                out.put_u8(advert.replay.is_about_to_load.into());
            }
            Self::Advert(advert) if *advert != advert.second_form() => {
                out.put_u8(ADVERT_OF_LEVEL_8);
                put_advert_of_level_8(out, advert);
            }
            Self::Advert(advert) if has_marks(advert) => {
                out.put_u8(ADVERT_WITH_MARKS);
                put_advert_with_marks(out, advert);
            }
            Self::Advert(advert) => {
                out.put_u8(ADVERT);
                put_advert(out, advert);
            }
            Self::Save(index, ability) => {
                out.put_u8(SAVE);
                put_index(out, *index);
                out.put_u8(*ability as u8);
            }
            Self::Fetch(number, id, offsets) => {
                out.put_u8(FETCH);
                out.put_u64_le(*number);
                put_id(out, *id);
                out.put_u32_le(offsets.len() as u32);
                for &(partition, offset) in offsets {
                    out.put_u32_le(partition.0);
                    out.put_u64_le(offset);
                }
            }
            Self::Manifest(number, manifest) => {
                out.put_u8(MANIFEST);
                out.put_u64_le(*number);
                out.put_slice(&manifest.encode());
            }
            Self::FetchEntries(after) => {
                out.put_u8(FETCH_ENTRIES);
                put_index(out, *after);
            }
            Self::Withdraw(number) => {
                out.put_u8(WITHDRAW);
                out.put_u64_le(*number);
            }
            Self::Withdrawn(number, term, index) => {
                out.put_u8(WITHDRAWN);
                out.put_u64_le(*number);
                out.put_u64_le(term.0);
                put_index(out, *index);
            }
        }
    }

    pub(in crate::types) fn decode(rest: &mut Reader) -> Result<Self, Malformed> {
        let offset = |rest: &mut Reader| Ok((PartitionId(rest.u32()?), rest.u64()?));
        Ok(match rest.u8()? {
            ADVERT => Self::Advert(advert(rest)?),
            ADVERT_WITH_MARKS => {
                let advert = Some(advert_with_marks(rest)?).filter(has_marks);
                Self::Advert(advert.ok_or("an advert with empty marks")?)
            }
            ADVERT_OF_LEVEL_8 => {
                let advert = Some(advert_of_level_8(rest)?).filter(|it| *it != it.second_form());
                Self::Advert(advert.ok_or("an advert with empty marks")?)
            }
            ADVERT_OF_LEVEL_11 => Self::Advert(advert_of_level_11(rest)?),
            SAVE => Self::Save(index(rest)?, ability(rest)?),
            FETCH => Self::Fetch(rest.u64()?, id(rest)?, rest.list(12, offset)?),
            MANIFEST => {
                Self::Manifest(rest.u64()?, Manifest::decode(rest.bytes(rest.rest().len())?)?)
            }
            FETCH_ENTRIES => Self::FetchEntries(index(rest)?),
            WITHDRAW => Self::Withdraw(rest.u64()?),
            WITHDRAWN => Self::Withdrawn(rest.u64()?, Term(rest.u64()?), index(rest)?),
            _ => return Err("an unknown snapshot message"),
        })
    }
}

fn put_advert(out: &mut BytesMut, advert: &Advert) {
    out.put_u8(advert.database as u8);
    out.put_u8(advert.ability as u8);
    put_option(out, advert.saving, |out, saving| {
        put_option(out, saving.index, put_index);
        out.put_u64_le(saving.bytes);
    });
    out.put_u64_le(advert.last_save_ms);
    put_option(out, advert.snapshot, put_id);
    put_index(out, advert.entries_after);
    put_option(out, advert.need, |out, need| {
        put_index(out, need.index);
        out.put_u8(need.is_urgent.into());
    });
    put_option(out, advert.pin, put_index);
    put_option(out, advert.backlog_after, put_index);
    // An option that is never set.
    out.put_u8(0);
}

fn advert(rest: &mut Reader) -> Result<Advert, Malformed> {
    let database = DatabaseState::ALL.get(usize::from(rest.u8()?));
    let advert = Advert {
        database: *database.ok_or("an unknown database state")?,
        ability: ability(rest)?,
        saving: option(rest, |rest| {
            Ok(SaveProgress { index: option(rest, index)?, bytes: rest.u64()? })
        })?,
        last_save_ms: rest.u64()?,
        snapshot: option(rest, id)?,
        entries_after: index(rest)?,
        need: option(rest, |rest| Ok(Need { index: index(rest)?, is_urgent: rest.flag()? }))?,
        pin: option(rest, index)?,
        backlog_after: option(rest, index)?,
        ..Advert::default()
    };
    if rest.flag()? {
        Err("an adoption without a snapshot")
    } else {
        Ok(advert)
    }
}

fn has_marks(advert: &Advert) -> bool {
    advert.candidate.is_some() || advert.is_snapshot_speculative
}

fn put_advert_with_marks(out: &mut BytesMut, advert: &Advert) {
    put_advert(out, advert);
    put_option(out, advert.candidate, |out, candidate| {
        put_id(out, candidate.id);
        out.put_u8(candidate.is_own.into());
    });
    out.put_u8(advert.is_snapshot_speculative.into());
}

fn advert_with_marks(rest: &mut Reader) -> Result<Advert, Malformed> {
    let advert = advert(rest)?;
    let candidate = option(rest, |rest| Ok(Candidate { id: id(rest)?, is_own: rest.flag()? }))?;
    Ok(Advert { candidate, is_snapshot_speculative: rest.flag()?, ..advert })
}

fn put_advert_of_level_8(out: &mut BytesMut, advert: &Advert) {
    put_advert_with_marks(out, advert);
    put_option(out, advert.snapshot_confirmed, put_index);
    out.put_slice(&[advert.is_in_doubt, advert.has_failed_save].map(u8::from));
}

fn advert_of_level_8(rest: &mut Reader) -> Result<Advert, Malformed> {
    let earlier = advert_with_marks(rest)?;
    Ok(Advert {
        snapshot_confirmed: option(rest, index)?,
        is_in_doubt: rest.flag()?,
        has_failed_save: rest.flag()?,
        ..earlier
    })
}

fn put_leeway(out: &mut BytesMut, leeway: &Leeway) {
    put_option(out, leeway.ms, |out, ms| out.put_u64_le(ms));
    put_option(out, leeway.fetch, |out, fetch| {
        out.put_u64_le(fetch.bytes);
        out.put_u64_le(fetch.total_bytes);
    });
}

fn leeway(rest: &mut Reader) -> Result<Leeway, Malformed> {
    let fetch =
        |rest: &mut Reader| Ok(DraftProgress { bytes: rest.u64()?, total_bytes: rest.u64()? });
    Ok(Leeway { ms: option(rest, Reader::u64)?, fetch: option(rest, fetch)? })
}

fn advert_of_level_11(rest: &mut Reader) -> Result<Advert, Malformed> {
    let earlier = advert_of_level_8(rest)?;
    let leeway = option(rest, leeway)?;
    let replay = ReplayAdvert {
        mark: index(rest)?,
        shortcut: option(rest, index)?,
        is_about_to_load: rest.flag()?,
    };
    let advert = Advert { leeway, replay, ..earlier };
    (advert != earlier).then_some(advert).ok_or("an advert with empty marks")
}

fn ability(rest: &mut Reader) -> Result<SaveAbility, Malformed> {
    use SaveAbility::*;
    let all = [Unable, LastResort, WithPause, Later, Now];
    all.get(usize::from(rest.u8()?)).copied().ok_or("an unknown ability to save")
}

fn put_index(out: &mut BytesMut, index: LogIndex) {
    out.put_u64_le(index.0);
}

fn index(rest: &mut Reader) -> Result<LogIndex, Malformed> {
    let index = rest.u64()?;
    (index <= INDEX_MAX).then_some(LogIndex(index)).ok_or("an index that is out of range")
}

fn put_id(out: &mut BytesMut, id: SnapshotId) {
    put_index(out, id.index);
    out.put_u64_le(id.digest);
}

fn id(rest: &mut Reader) -> Result<SnapshotId, Malformed> {
    Ok(SnapshotId { index: index(rest)?, digest: rest.u64()? })
}

fn put_option<T>(out: &mut BytesMut, value: Option<T>, put: impl FnOnce(&mut BytesMut, T)) {
    out.put_u8(value.is_some().into());
    if let Some(value) = value {
        put(out, value);
    }
}

fn option<T>(
    rest: &mut Reader,
    read: impl FnOnce(&mut Reader) -> Result<T, Malformed>,
) -> Result<Option<T>, Malformed> {
    rest.flag()?.then(|| read(rest)).transpose()
}
