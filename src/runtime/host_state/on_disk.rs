//! The data directory in the place of a host: what it is given to load stays there, and what it saves is that.

use std::sync::Arc;

use crate::ids::{LogIndex, PartitionId, Slot};
use crate::replica::output::KeptState;
use crate::storage::disk::{DiskError, KeptStates};

use super::{HostDatabase, HostDatabases, Loading, StateReader, StateWriter};

/// Read, summed and written at once.
const PIECE_BYTES: usize = 256 << 10;

struct OnDisk {
    states: KeptStates,
    index: LogIndex,
}

/// A place for each partition of `state`.
pub(super) fn hosts(states: &KeptStates, state: &KeptState) -> HostDatabases {
    let host: Arc<dyn HostDatabase> =
        Arc::new(OnDisk { states: states.clone(), index: state.index });
    state.partitions.iter().map(|&partition| (partition, host.clone())).collect()
}

/// Side by side, since a host may save them so.
pub(super) fn for_each<T>(partitions: &[PartitionId], act: impl Fn(PartitionId) -> T + Sync) {
    std::thread::scope(|scope| {
        let act = &act;
        for &partition in partitions {
            scope.spawn(move || drop(act(partition)));
        }
    });
}

/// Writes what `loading` brings, and makes `state` the one that a restart finds. If one part fails none stays: the log needs the
/// room.
pub(super) fn keep(loading: &Loading, states: &KeptStates, state: KeptState) {
    for_each(&state.partitions, |partition| loading.load_part(partition, Slot(0)));
    if loading.has_failed() {
        state.partitions.iter().for_each(|&partition| states.discard(state.index, partition));
    }
    loading.conclude(|bytes| states.commit(&KeptState { bytes, ..state }).map_err(reason));
}

/// The error without the remedy for a log that has stopped: this replica goes on, and tries again.
fn reason(error: DiskError) -> String {
    match error {
        DiskError::Full { operation, path, source } => {
            format!("the disk is full ({operation} {}: {source}); make room there", path.display())
        }
        DiskError::Corrupt { path, offset, what } => {
            format!("{} is damaged at byte {offset}: {what}", path.display())
        }
        other => other.to_string(),
    }
}

impl OnDisk {
    fn read(&self, partition: PartitionId, writer: &mut StateWriter) -> Result<(), String> {
        let mut part = self.states.open(self.index, partition).map_err(reason)?;
        while let Some(piece) = part.next_piece().map_err(reason)? {
            writer.write(&piece)?;
        }
        Ok(())
    }

    fn write(&self, partition: PartitionId, reader: &mut StateReader) -> Result<(), String> {
        let mut part = self.states.create(self.index, partition).map_err(reason)?;
        let mut buffer = vec![0; PIECE_BYTES];
        loop {
            let length = reader.read(&mut buffer)?;
            if length == 0 {
                return part.finish().map_err(reason);
            }
            part.write(&buffer[..length]).map_err(reason)?;
        }
    }
}

impl HostDatabase for OnDisk {
    fn save(&self, partition: PartitionId, _slot: Slot, mut writer: StateWriter) {
        let failure = self.read(partition, &mut writer).err();
        // Where the transfer has ended meanwhile nobody needs it.
        let _ = writer.finish(failure);
    }

    fn load(
        &self,
        partition: PartitionId,
        _slot: Slot,
        reader: &mut StateReader,
    ) -> Result<(), String> {
        self.write(partition, reader)
    }

    fn saves_as_leader(&self) -> bool {
        true
    }
}
