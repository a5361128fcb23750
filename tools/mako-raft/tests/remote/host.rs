//! A host with an empty database that supports every command, alone or in a cluster.

use std::io::{self, Read, Write};
use std::sync::OnceLock;

use mako_raft::{Cancellation, Cluster, Digest, Execution, ExecutionStart, Host, HostError, Log};

pub struct Idle {
    is_in_cluster: bool,
    cluster: OnceLock<Cluster>,
}

impl Idle {
    pub fn new(is_in_cluster: bool) -> Self {
        Self { is_in_cluster, cluster: OnceLock::new() }
    }
}

impl Host for Idle {
    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        Vec::new()
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        Ok(())
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }

    fn has_digest(&self) -> bool {
        true
    }

    fn digest(&self, _: u32, _: &Cancellation) -> Result<Digest, HostError> {
        Ok(Digest { value: 1, version: 1 })
    }

    fn execution(&self) -> Execution {
        if self.is_in_cluster {
            Execution::WithWatermark
        } else {
            Execution::AfterCommit
        }
    }

    fn join_cluster(&self, cluster: Cluster) -> Result<(), HostError> {
        self.cluster.set(cluster).map_err(|_| "it has joined twice".into())
    }

    fn start_executing(&self, start: ExecutionStart) {
        if let Some(cluster) = self.cluster.get()
            && start.epoch == 0
        {
            cluster.finish_load();
        }
    }

    fn has_undo(&self) -> bool {
        self.is_in_cluster
    }

    fn undo(&self, _: u64) -> Result<(), HostError> {
        Ok(())
    }
}
