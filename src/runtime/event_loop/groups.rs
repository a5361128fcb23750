//! The Raft groups of a process, presented to the event loop as one.
//!
//! A process has one group, unless it is a learner of partitions with different voters.

use bytes::Bytes;

use super::group::Group;
use super::network::Network;
use crate::ids::{GroupId, ProcessId, Time};
use crate::replica::output::{Outputs, Status};
use crate::replica::{wire, Replica};
use crate::runtime::threads::failure::Failure;
use crate::transport::frame::SMALL_BODY_MAX;
use crate::transport::{InquiryEvent, TransportEvent};

pub struct Groups {
    groups: Vec<Group>,
    // Reused in every turn.
    arrivals: Vec<TransportEvent>,
    outputs: Outputs,
}

impl Groups {
    pub(super) fn new(mut groups: Vec<Group>) -> Self {
        if groups.len() > 1 {
            groups.iter_mut().for_each(Group::name_in_log_messages);
        }
        groups[0].start_publishing();
        Self { groups, arrivals: Vec::new(), outputs: Outputs::default() }
    }

    /// The group that answers commands. A voter has no other.
    pub fn primary(&mut self) -> &mut Group {
        &mut self.groups[0]
    }

    pub fn each(&mut self, action: impl FnMut(&mut Group)) {
        self.groups.iter_mut().for_each(action);
    }

    pub(super) fn any(&self, test: impl Fn(&Group) -> bool) -> bool {
        self.groups.iter().any(test)
    }

    pub(super) fn earliest<T: Ord>(&self, due: impl Fn(&Replica) -> Option<T>) -> Option<T> {
        self.groups.iter().filter_map(|group| due(group.replica())).min()
    }

    pub(super) fn set_memory_limits(&mut self, log_bytes: usize, queue_bytes: usize) {
        let log_bytes = log_bytes / self.groups.len();
        self.each(|group| group.set_memory_limits(log_bytes, queue_bytes));
    }

    pub fn status(&self) -> Vec<(GroupId, Status)> {
        self.groups.iter().map(|group| (group.id(), group.replica().status())).collect()
    }

    /// Runs each replica once, unless this process has failed.
    pub(super) fn advance(&mut self, network: &mut Network, has_ticked: bool, failure: &Failure) {
        for index in 0..self.groups.len() {
            if failure.is_set() {
                return;
            }
            // The writes of several groups run in parallel on their own threads.
            let id = self.groups[index].id();
            let may_write = !self.any(|other| other.id() != id && other.is_writing());
            let group = &mut self.groups[index];
            group.run(&mut self.outputs, network, may_write);
            group.publish(has_ticked);
        }
    }

    /// Reads the sockets, and routes what has arrived. Returns whether there is more to read.
    pub(super) fn receive(&mut self, network: &mut Network, now: Time) -> bool {
        let mut arrivals = std::mem::take(&mut self.arrivals);
        let has_more = network.transport_mut().poll_io(now, &mut arrivals);
        for event in arrivals.drain(..) {
            network.log_event(&event);
            match event {
                TransportEvent::Frame { from, body } => {
                    if let Err(what) = self.receive_frame(from, body, network) {
                        network.reject(from, &what);
                    }
                }
                TransportEvent::Up { peer, run } => {
                    self.shared_with(peer, |it| it.peer_up(peer, run))
                }
                TransportEvent::Down { peer, .. } => {
                    self.shared_with(peer, |it| it.peer_down(peer))
                }
                TransportEvent::Stalled { peer } => {
                    self.shared_with(peer, |it| it.link_stalled(peer))
                }
                TransportEvent::Gone { peer } => self.shared_with(peer, |it| it.peer_gone(peer)),
                TransportEvent::ClusterReport { shard, report } => {
                    self.primary().replica_mut().cluster_report(shard, *report);
                }
                TransportEvent::ClusterHeartbeat { shard, from, heartbeat } => {
                    self.primary().replica_mut().cluster_heartbeat(shard, from, *heartbeat);
                }
                TransportEvent::Notice(..) => {}
            }
        }
        self.arrivals = arrivals;
        self.receive_inquiries(network);
        has_more
    }

    fn shared_with(&mut self, peer: ProcessId, action: impl Fn(&mut Replica)) {
        for group in self.groups.iter_mut().filter(|group| group.has_member(peer)) {
            action(group.replica_mut());
        }
    }

    fn find(&mut self, id: GroupId) -> Option<&mut Group> {
        self.groups.iter_mut().find(|group| group.id() == id)
    }

    fn receive_frame(
        &mut self,
        from: ProcessId,
        mut body: Bytes,
        network: &Network,
    ) -> Result<(), String> {
        // Small bodies share a buffer, which one group's Raft log would keep alive for all others.
        if self.groups.len() > 1 && body.len() <= SMALL_BODY_MAX {
            body = Bytes::copy_from_slice(&body);
        }
        let (id, message) = wire::decode(body).map_err(|error| error.to_string())?;
        let Some(group) = self.find(id).filter(|group| group.has_member(from)) else {
            return Err(format!("a message for {id}, which we do not share"));
        };
        if message.answers_a_heartbeat()
            && let Some(link) = network.transport().link_status(from)
        {
            group.replica_mut().set_link(from, link);
        }
        group.replica_mut().receive(from, message);
        Ok(())
    }

    fn receive_inquiries(&mut self, network: &mut Network) {
        let primary = self.primary();
        let ours = || wire::encode_introduction(primary.id(), &primary.replica().introduction());
        let mut was_unreadable = false;
        for event in network.transport_mut().poll_inquiries(&ours) {
            match event {
                InquiryEvent::Introduced(from, body) => match wire::decode_introduction(body) {
                    Ok((id, introduction)) => {
                        if let Some(group) = self.find(id) {
                            group.replica_mut().introduced(from, introduction);
                        }
                    }
                    Err(error) => {
                        network.log_bad_introduction(from, &error.to_string());
                        was_unreadable = true;
                    }
                },
                InquiryEvent::Stranger(process) => {
                    self.each(|group| group.replica_mut().stranger_dialled(process));
                }
                // An inquiry ends right after its introduction. If that was unreadable, the
                // inquiry must not count as answered, and is repeated.
                InquiryEvent::Ended(..) if was_unreadable => was_unreadable = false,
                InquiryEvent::Ended(peer, presence) => {
                    self.each(|group| group.replica_mut().inquiry_ended(peer, presence));
                    if let Some(cause) = network.transport().mismatch(peer) {
                        self.each(|group| group.replica_mut().mismatch_found(peer, cause));
                    }
                }
            }
        }
    }
}
