//! Inquiries: the short connections on which any two processes exchange introductions.

use mako_raft::ids::ProcessId;
use mako_raft::transport::handshake::{
    presence_after_refusal, Established, Failure, Purpose, ANYONE,
};
use mako_raft::types::lineage::introduction::{Introduction, Presence};

use super::handshake::{identity, shake};
use super::{LifeId, MachineId, World};
use crate::sim::process::Input;

const CONNECT_TIMEOUT_US: u64 = 2_000_000;

#[derive(Clone, Copy)]
struct Inquiry {
    asker: LifeId,
    /// The asker's id when it began.
    me: ProcessId,
    peer: ProcessId,
    target: MachineId,
    way_us: u64,
}

struct Answer {
    from: LifeId,
    introduction: Introduction,
    /// The ids under which the asker knows the other side, and the other side knows the asker.
    ids: [ProcessId; 2],
}

pub(super) fn begin(world: &mut World, asker: LifeId, peer: ProcessId) {
    let life = &world.lives[asker];
    let Some(target) = life.peer_machine(peer) else { return };
    let way_us = world.network.line([life.machine, target]).high_us;
    let inquiry = Inquiry { asker, me: life.me, peer, target, way_us };
    world.after(3 * way_us, move |world| {
        let (presence, answer, wait_us) = inquiry.ask(world);
        world.after(wait_us + way_us, move |world| inquiry.end(world, presence, answer));
    });
}

impl Inquiry {
    /// Also returns how long the asker waits in vain.
    fn ask(self, world: &World) -> (Presence, Option<Answer>, u64) {
        let asker = &world.lives[self.asker];
        let other = match world.process(self.target) {
            _ if world.network.is_cut(asker.machine, self.target) => {
                return (Presence::Absent, None, CONNECT_TIMEOUT_US)
            }
            None => {
                let drops_packets = world.machines[self.target].drops_packets;
                return (Presence::Absent, None, u64::from(drops_packets) * CONNECT_TIMEOUT_US);
            }
            Some(it) if !it.is_running() => return (Presence::Silent, None, CONNECT_TIMEOUT_US),
            Some(it) => it,
        };
        let presence = match shake(world, [asker, other], self.peer, Purpose::Inquiry) {
            [Ok(Established::Inquiry(from)), Ok(Established::Inquiry(to))] => {
                let (presence, from) = match from {
                    ANYONE => (Presence::OtherFiles, self.peer),
                    _ => (Presence::Introduced, from),
                };
                let introduction = other.replica.introduction();
                return (
                    presence,
                    Some(Answer { from: other.id, introduction, ids: [from, to] }),
                    0,
                );
            }
            [Err(Failure::RefusedByPeer(_, answer) | Failure::OtherName(_, answer)), _] => {
                presence_after_refusal(&answer, identity(asker))
            }
            _ => Presence::Absent,
        };
        (presence, None, 0)
    }

    fn end(self, world: &mut World, presence: Presence, answer: Option<Answer>) {
        let asker = &world.lives[self.asker];
        // The transport drops an inquiry if its own id or the peer's address changes.
        let is_current = asker.me == self.me && asker.peer_machine(self.peer) == Some(self.target);
        if !asker.is_alive() || !is_current {
            return;
        }
        if let Some(Answer { from, introduction, ids }) = answer {
            let own = Box::new(asker.replica.introduction());
            world.give(self.asker, Input::Introduced(ids[0], Box::new(introduction)));
            world.after(self.way_us, move |world| world.give(from, Input::Introduced(ids[1], own)));
        }
        world.give(self.asker, Input::InquiryEnded(self.peer, presence));
    }
}
