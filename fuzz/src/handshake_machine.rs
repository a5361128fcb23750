//! The state machine of the handshake, against an arbitrary other side and a changing environment.
//! It must establish only connections that are entitled to it, and tell strangers nothing.

use std::io::ErrorKind;

use mako_raft::ids::{Level, Levels, ProcessId, RunId, Time};
use mako_raft::transport::handshake::{
    has_same_files, Action, Claims, Dial, Environment, Established, Greeting, Identity, Input,
    LinkState, Machine, NameTag, Policy, Purpose, Role, Stage, TlsMode, ANYONE, GREETING_BYTES,
    OTHER_SHARD,
};

const ME: ProcessId = ProcessId(1);
const PEERS: [ProcessId; 2] = [ProcessId(0), ProcessId(2)];
const FINGERPRINT: u64 = 1;
const TOKEN: u64 = 3;
const PEER_RUN: RunId = RunId(4);

/// Three bytes of settings, then steps of two bytes. Steps of zeroes are a well-behaved peer.
pub fn run(bytes: &[u8]) {
    let Some((&[kind, settings, facts], steps)) = bytes.split_first_chunk() else { return };
    let (dial, policy) = (dial(kind), policy(settings));
    let mut world =
        World { policy, dial, facts, is_encrypted: false, their_name: None, now: Time(0) };
    let mut machine = match dial {
        Some(dial) => Machine::dialled(dial, world.now),
        None => Machine::accepted(policy.timeout_ms, world.now),
    };
    let (mut script, mut received) = (valid_messages(dial, policy), Vec::new());
    let mut has_result = false;
    for &[step, value] in steps.as_chunks().0 {
        let (stage, garbage) = (machine.stage(), [value; 4_096]);
        let input = match (step % 64, stage) {
            (0, Stage::Connecting) | (1, _) => Input::Connected,
            (0, Stage::Detecting) if policy.tls != TlsMode::Off => Input::FirstByte(0x16 ^ value),
            (0, Stage::Detecting) | (2, _) => Input::FirstByte(value),
            (0, Stage::Tls) | (3, _) => Input::TlsComplete,
            (0, Stage::Greeting { missing }) => {
                Input::Received(&script[received.len()..][..missing - usize::from(value) % missing])
            }
            (0, _) => Input::Received(&garbage),
            (4, _) => Input::Received(&garbage[..value.into()]),
            (5, _) => Input::TlsRefused(String::new()),
            (6, _) => Input::Closed,
            (7, _) => Input::Error(ErrorKind::ConnectionReset.into()),
            (8, _) => Input::Error(ErrorKind::TimedOut.into()),
            (9..16, _) => {
                (world.facts, world.now) = (value, world.now.plus_millis(10 * u64::from(step)));
                continue;
            }
            (position, _) => {
                let message =
                    &mut script.as_chunks_mut::<GREETING_BYTES>().0[usize::from(step >> 6 & 1)];
                message[usize::from(position - 16)] = value;
                if step < 128 {
                    let checksum = crc32c::crc32c(&message[..44]);
                    message[44..].copy_from_slice(&checksum.to_le_bytes());
                }
                continue;
            }
        };
        match (&input, stage) {
            (Input::Received(bytes), Stage::Greeting { .. }) => received.extend_from_slice(bytes),
            (Input::TlsComplete, Stage::Tls) => world.is_encrypted = true,
            _ => {}
        }
        let action = machine.handle(input, &world);
        assert!(!has_result || matches!(action, Action::Continue | Action::Close(_)), "{action:?}");
        has_result |= !matches!(
            action,
            Action::Continue | Action::StartTls | Action::Send(_) | Action::SendName(_)
        );
        let messages = || received.as_chunks().0.iter();
        world.their_name = messages().find_map(NameTag::decode);
        world.check(&action, messages().find_map(|bytes| Greeting::decode(bytes).ok()));
        let is_overdue =
            dial.is_none() && !has_result && world.now >= Time(0).plus_millis(policy.timeout_ms);
        assert!(!is_overdue || machine.timeout(world.now).is_some(), "a stranger gained time");
    }
}

fn dial(kind: u8) -> Option<Dial> {
    let purpose = match kind % 8 {
        1 => Purpose::Link,
        2 => Purpose::Bulk { role: Role::BulkFromDialler, token: TOKEN },
        3 => Purpose::Bulk { role: Role::BulkToDialler, token: TOKEN },
        4 => Purpose::Inquiry,
        5 => Purpose::Cluster,
        _ => return None,
    };
    let peer = if purpose == Purpose::Cluster { OTHER_SHARD } else { PEERS[0] };
    Some(Dial { peer, purpose, prefers_tls: kind & 8 == 0, connect_ms: 500 })
}

fn policy(settings: u8) -> Policy {
    let name = (settings & 32 != 0).then(|| NameTag::of(&"shard".parse().unwrap()));
    let identity = Identity {
        me: ME,
        run: RunId(5),
        fingerprint: FINGERPRINT,
        levels: Levels::OURS,
        required: Level::CURRENT,
        claims: Claims {
            is_named: name.is_some(),
            has_lineage: (settings & 64 != 0).then_some(settings & 128 != 0),
            is_current: true,
        },
    };
    let tls = [TlsMode::Off, TlsMode::Optional, TlsMode::Required][usize::from(settings & 3) % 3];
    Policy { identity, name, tls, is_local_only: false, timeout_ms: 2_000, claim_ms: 300 }
}

/// The peer's greeting and its name tag, in the order in which it would send them.
fn valid_messages(dial: Option<Dial>, policy: Policy) -> Vec<u8> {
    let greeting = valid_greeting(dial, policy.identity);
    let tag = policy.name.map_or(greeting, |name| name.encode());
    match dial.map(|dial| dial.purpose) {
        Some(Purpose::Link | Purpose::Inquiry) => [tag, greeting].concat(),
        _ => [greeting, tag].concat(),
    }
}

fn valid_greeting(dial: Option<Dial>, ours: Identity) -> [u8; GREETING_BYTES] {
    let theirs = Identity { me: dial.map_or(PEERS[1], |dial| dial.peer), run: PEER_RUN, ..ours };
    match dial.map(|dial| dial.purpose) {
        Some(Purpose::Bulk { role, token }) => Greeting::join(theirs, ME, role, token).encode(),
        _ => Greeting { role: Role::Control, ..Greeting::hello(theirs, ME) }.encode(),
    }
}

struct World {
    policy: Policy,
    dial: Option<Dial>,
    /// One bit for each answer of the [`Environment`].
    facts: u8,
    is_encrypted: bool,
    their_name: Option<NameTag>,
    now: Time,
}

impl World {
    fn fact(&self, bit: u8) -> bool {
        self.facts >> bit & 1 == 1
    }

    fn check(&self, action: &Action, theirs: Option<Greeting>) {
        // The id of a named process with other files means nothing here.
        let sender = |it: Greeting| {
            let is_unknown = it.claims.is_named
                && it.refusal.is_none()
                && it.sender != OTHER_SHARD
                && matches!(it.role, Role::Single | Role::Control)
                && !has_same_files(&it, self.policy.identity);
            if is_unknown {
                ANYONE
            } else {
                it.sender
            }
        };
        let claimed = self.dial.map(|dial| dial.peer).or(theirs.map(sender));
        let is_authenticated = if self.is_encrypted {
            claimed.is_none_or(|process| self.check_certificate(process).is_ok())
        } else {
            self.policy.tls != TlsMode::Required
        };
        match *action {
            Action::StartTls => assert_ne!(self.policy.tls, TlsMode::Off),
            Action::Send(_) => assert!(is_authenticated && self.dial.is_some()),
            Action::SendName(name) => assert!(is_authenticated && Some(name) == self.policy.name),
            Action::Refuse(Some(refusal), _) => {
                let anonymous = Greeting::anonymous_refusal(refusal.refusal.unwrap());
                assert!(is_authenticated || refusal == anonymous);
            }
            Action::Establish(answer, established) => {
                assert!(is_authenticated && answer.is_some() == self.dial.is_none());
                self.check_established(established, theirs.expect("a whole, valid greeting"));
            }
            Action::Continue | Action::Refuse(None, _) | Action::Close(_) => {}
        }
    }

    fn check_established(&self, established: Established, theirs: Greeting) {
        let (identity, link) = (self.policy.identity, self.link(theirs.sender));
        let is_ours = |it| it == FINGERPRINT;
        let is_same_shard = is_ours(theirs.fingerprint) || is_ours(theirs.holder);
        assert_eq!(theirs.refusal, None);
        let has_same_name = self.their_name.is_some() && self.their_name == self.policy.name;
        if matches!(established, Established::Link(_) | Established::Inquiry(_)) {
            let nameless = [identity.claims, theirs.claims].into_iter().filter(|it| !it.is_named);
            assert!(
                has_same_name
                    || match nameless.collect::<Vec<_>>()[..] {
                        [] => false,
                        [only] => only.has_lineage != Some(false),
                        _ => true,
                    }
            );
        }
        match established {
            Established::Inquiry(ANYONE) if has_same_name => return,
            Established::Inquiry(from) => return assert!(is_same_shard && from == theirs.sender),
            Established::Cluster => return assert_eq!(theirs.sender, OTHER_SHARD),
            Established::Link(greeting) => {
                assert!(is_same_shard && greeting == theirs);
                assert_eq!(theirs.sender, PEERS[usize::from(self.dial.is_none())]);
                assert!(theirs.claims.is_current && theirs.levels.contains(identity.required));
                assert!(link.is_none_or(|link| link.run == theirs.run || link.silent_ms > 0));
            }
            Established::Bulk { peer, .. } => {
                let link = link.expect("a link to join");
                assert!(peer == theirs.sender && self.dial.is_none_or(|dial| dial.peer == peer));
                assert_eq!((link.run, link.token), (theirs.run, Some(theirs.fingerprint)));
                assert_eq!(link.is_encrypted, self.is_encrypted);
            }
        }
        assert!(theirs.receiver == ME && (self.dial.is_some() || self.awaits_answer()));
    }
}

impl Environment for World {
    fn now(&self) -> Time {
        self.now
    }

    fn policy(&self) -> &Policy {
        &self.policy
    }

    fn is_peer(&self, process: ProcessId) -> bool {
        PEERS.contains(&process)
    }

    fn link(&self, peer: ProcessId) -> Option<LinkState> {
        (self.fact(0) && self.is_peer(peer)).then(|| LinkState {
            run: PEER_RUN,
            is_encrypted: self.fact(1),
            silent_ms: if self.fact(2) { self.policy.claim_ms } else { 0 },
            seems_dead: self.fact(3),
            token: (!self.fact(4)).then_some(TOKEN),
        })
    }

    fn check_certificate(&self, process: ProcessId) -> Result<(), String> {
        let is_invalid = self.fact(if process == PEERS[0] { 5 } else { 6 });
        (!is_invalid).then_some(()).ok_or_else(String::new)
    }

    fn awaits_answer(&self) -> bool {
        !self.fact(7)
    }
}
