//! The state machine of a handshake. It takes inputs, returns actions, and does no I/O.
//!
//! ```text
//! dialled:   Connecting -> [Detecting -> Tls] -> Greeting -> Done
//! accepted:                 Detecting -> [Tls] -> Greeting -> Done
//! after a refusal by this side:                   Draining -> Done
//! ```
//!
//! If both sides have a shard name, they exchange name tags between the hello and its answer.
//!
//! With TLS, the dialling side checks the name in the certificate before it sends its hello. The
//! accepting side learns the claimed name from that hello, and checks it before it answers.

use std::io::{self, ErrorKind};

use super::failure::{AuthenticationError, Failure};
use super::greeting::{
    may_become_greeting, Greeting, Identity, Refusal, Refused, Role, ANYONE, GREETING_BYTES,
    OTHER_SHARD,
};
use super::name_tag::NameTag;
use super::policy::{Dial, Environment, Purpose, TlsMode, BULK_TIMEOUT_MS};
use super::rules::{has_same_files, judge, may_mix};
use crate::ids::{ProcessId, Time};
use crate::tls;

/// The limits of [`Stage::Draining`].
const DRAIN_MS: u64 = 1_000;
const DRAIN_BYTES: usize = 64 << 10;

/// What a handshake waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// [`Input::Connected`].
    Connecting,
    /// [`Input::FirstByte`], which shows whether the other side uses TLS.
    Detecting,
    /// [`Input::TlsComplete`].
    Tls,
    /// At most this many bytes. Any further ones belong to the next owner of the connection.
    Greeting {
        missing: usize,
    },
    /// The end of a refused connection. Closing it with unread input would reset it, and the other
    /// side would not learn the reason.
    Draining {
        bytes_left: usize,
    },
    Done,
}

const AWAITING_GREETING: Stage = Stage::Greeting { missing: GREETING_BYTES };

/// An event on the connection.
#[derive(Debug)]
pub enum Input<'a> {
    Connected,
    /// The byte stays in the socket.
    FirstByte(u8),
    /// The certificate chain has been verified, but not the name.
    TlsComplete,
    TlsRefused(String),
    /// It takes the place of `Connected` or `FirstByte` if the other side may not use plaintext.
    NotLocal(String),
    Received(&'a [u8]),
    Closed,
    Error(io::Error),
}

/// What to do with the connection.
#[derive(Debug)]
pub enum Action {
    Continue,
    StartTls,
    Send(Greeting),
    SendName(NameTag),
    /// Send the answer, if there is one, and pass the connection on.
    Establish(Option<Greeting>, Established),
    /// Send the refusal, if there is one, shut down the sending side, and continue to read.
    Refuse(Option<Greeting>, Failure),
    Close(Failure),
}

/// What a connection has become.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Established {
    /// The first connection of a link, with the peer's greeting.
    Link(Greeting),
    /// A bulk connection, on which this process either sends or receives.
    Bulk { peer: ProcessId, sends: bool },
    /// [`ANYONE`] if the other side has the same name but other files, which number it differently.
    Inquiry(ProcessId),
    /// With a process of another shard. Its certificate may be good for nothing else.
    Cluster,
}

/// The handshake of one connection.
#[derive(Debug)]
pub struct Machine {
    dial: Option<Dial>,
    stage: Stage,
    is_encrypted: bool,
    received: [u8; GREETING_BYTES],
    /// The hello whose answer waits for the sender's name tag.
    unanswered: Option<Greeting>,
    their_name: Option<NameTag>,
    timer_started_at: Time,
    timeout_ms: u64,
}

impl Machine {
    /// `timeout_ms` covers the whole handshake, so that a stranger cannot prolong it.
    pub fn accepted(timeout_ms: u64, now: Time) -> Self {
        Self {
            dial: None,
            stage: Stage::Detecting,
            is_encrypted: false,
            received: [0; GREETING_BYTES],
            unanswered: None,
            their_name: None,
            timer_started_at: now,
            timeout_ms,
        }
    }

    /// Each round trip has its own timeout.
    pub fn dialled(dial: Dial, now: Time) -> Self {
        Self { dial: Some(dial), stage: Stage::Connecting, ..Self::accepted(dial.connect_ms, now) }
    }

    pub fn stage(&self) -> Stage {
        self.stage
    }

    /// `None` for an accepted connection, and after [`Action::Refuse`] has ended the attempt.
    pub fn dial(&self) -> Option<Dial> {
        self.dial
    }

    pub fn restart_timer(&mut self, now: Time) {
        self.timer_started_at = now;
    }

    /// The failure, if the time is up. The owner decides whether to close the connection.
    pub fn timeout(&self, now: Time) -> Option<Failure> {
        let ms = self.timeout_ms;
        (now.millis_since(self.timer_started_at) >= ms).then_some(match self.stage {
            Stage::Connecting => Failure::ConnectTimeout { ms },
            Stage::Detecting | Stage::Tls | Stage::Greeting { .. } => {
                Failure::GreetingTimeout { ms }
            }
            Stage::Draining { .. } | Stage::Done => Failure::Abandoned,
        })
    }

    /// An input that does not fit the [`Stage`] closes the connection.
    pub fn handle(&mut self, input: Input<'_>, env: &impl Environment) -> Action {
        let action = self.decide(input, env);
        match action {
            Action::Continue => {}
            Action::StartTls | Action::Send(_) | Action::SendName(_) => {
                if let Some(dial) = self.dial {
                    let is_bulk = matches!(dial.purpose, Purpose::Bulk { .. });
                    self.timeout_ms =
                        if is_bulk { BULK_TIMEOUT_MS } else { env.policy().timeout_ms };
                    self.restart_timer(env.now());
                }
            }
            Action::Refuse(..) => {
                self.stage = Stage::Draining { bytes_left: DRAIN_BYTES };
                (self.dial, self.timeout_ms) = (None, DRAIN_MS);
                self.restart_timer(env.now());
            }
            Action::Establish(..) | Action::Close(_) => self.stage = Stage::Done,
        }
        action
    }

    fn decide(&mut self, input: Input<'_>, env: &impl Environment) -> Action {
        match (self.stage, input) {
            (Stage::Draining { bytes_left }, Input::Received(bytes))
                if bytes.len() < bytes_left =>
            {
                self.stage = Stage::Draining { bytes_left: bytes_left - bytes.len() };
                Action::Continue
            }
            (Stage::Draining { .. } | Stage::Done, _) => Action::Close(Failure::Abandoned),
            (Stage::Connecting, Input::Connected) => self.on_connected(env),
            (Stage::Detecting, Input::FirstByte(byte)) => self.on_first_byte(byte, env),
            (Stage::Tls, Input::TlsComplete) => {
                self.is_encrypted = true;
                self.begin_greetings(env)
            }
            (Stage::Greeting { missing }, Input::Received(bytes)) if bytes.len() <= missing => {
                self.on_bytes(bytes, missing, env)
            }
            (_, Input::TlsRefused(reason)) => self.reject(None, AuthenticationError::Tls(reason)),
            (_, Input::NotLocal(reason)) => {
                // A dialled stranger has asked for nothing, and is told nothing.
                let refusal = self.dial.is_none().then_some(Refusal::Plaintext);
                self.reject(refusal, AuthenticationError::NotLocal(reason))
            }
            (_, Input::Closed) => Action::Close(self.classify_end(None)),
            (_, Input::Error(error)) => Action::Close(self.classify_end(Some(error))),
            _ => Action::Close(Failure::Io(ErrorKind::InvalidInput.into())),
        }
    }

    fn on_connected(&mut self, env: &impl Environment) -> Action {
        let prefers_tls = self.dial.is_some_and(|dial| dial.prefers_tls);
        match (env.policy().tls, prefers_tls) {
            (TlsMode::Off, _) | (TlsMode::Optional, false) => self.begin_greetings(env),
            (TlsMode::Required, _) | (TlsMode::Optional, true) => {
                self.stage = Stage::Detecting;
                Action::StartTls
            }
        }
    }

    fn on_first_byte(&mut self, byte: u8, env: &impl Environment) -> Action {
        match (tls::begins_record(byte), self.dial, env.policy().tls) {
            (true, _, TlsMode::Off) => {
                self.reject(Some(Refusal::NotAGreeting), AuthenticationError::TlsOff)
            }
            (true, dial, _) => {
                self.stage = Stage::Tls;
                // The dialling side has started TLS already.
                dial.map_or(Action::StartTls, |_| Action::Continue)
            }
            (false, None, _) => self.begin_greetings(env),
            (false, Some(_), TlsMode::Required) => {
                self.reject(None, AuthenticationError::TlsRequired)
            }
            (false, Some(_), _) => Action::Close(Failure::NeedsPlaintext),
        }
    }

    fn begin_greetings(&mut self, env: &impl Environment) -> Action {
        self.stage = AWAITING_GREETING;
        let Some(Dial { peer, purpose, .. }) = self.dial else { return Action::Continue };
        if let Err(error) = self.check_certificate(peer, env) {
            return self.reject(None, error);
        }
        let identity = env.policy().identity;
        Action::Send(match purpose {
            // The link that this connection was to replace has recovered.
            Purpose::Link if env.link(peer).is_some_and(|link| !link.seems_dead) => {
                return Action::Close(Failure::Abandoned);
            }
            Purpose::Link => Greeting { role: Role::Control, ..Greeting::hello(identity, peer) },
            Purpose::Bulk { role, token } => Greeting::join(identity, peer, role, token),
            Purpose::Inquiry => Greeting::hello(identity, ANYONE),
            Purpose::Cluster => Greeting::between_shards(identity),
        })
    }

    fn on_bytes(&mut self, bytes: &[u8], missing: usize, env: &impl Environment) -> Action {
        let start = GREETING_BYTES - missing;
        let end = start + bytes.len();
        self.received[start..end].copy_from_slice(bytes);
        if end < GREETING_BYTES && may_become_greeting(&self.received[..end]) {
            self.stage = Stage::Greeting { missing: GREETING_BYTES - end };
            return Action::Continue;
        }
        let tag = NameTag::decode(&self.received).filter(|_| self.awaits_name(env));
        let decoded = match (self.unanswered, tag) {
            (Some(hello), Some(_)) => Ok(hello),
            (Some(_), None) => Err(Refusal::Damaged),
            (None, _) => Greeting::decode(&self.received),
        };
        if env.policy().tls == TlsMode::Required && !self.is_encrypted {
            let error = match decoded {
                Err(Refusal::NotAGreeting) => AuthenticationError::OtherProtocol,
                _ => AuthenticationError::TlsRequired,
            };
            return self.reject(Some(Refusal::Plaintext), error);
        }
        // The dialling side checks again, because the CAs may have changed since its hello.
        let sender = decoded.ok().map(|hello| sender_of(&hello, env.policy().identity));
        let claimed = self.dial.map(|dial| dial.peer).or(sender);
        if let Some(Err(error)) = claimed.map(|process| self.check_certificate(process, env)) {
            return self.reject(Some(Refusal::Certificate), error);
        }
        self.their_name = self.their_name.or(tag);
        match (decoded, self.dial, env.policy().name) {
            (_, Some(_), Some(name)) if tag.is_some() => self.send_name(name),
            (Ok(hello), None, Some(name)) if tag.is_none() && announces_name(&hello) => {
                self.unanswered = Some(hello);
                self.send_name(name)
            }
            (Ok(hello), None, _) => self.on_hello(hello, env),
            (Ok(answer), Some(dial), _) => self.on_answer(answer, dial, env),
            (Err(reason), ..) => self.refuse(reason.into(), None, env),
        }
    }

    fn awaits_name(&self, env: &impl Environment) -> bool {
        let compares = |it: Dial| matches!(it.purpose, Purpose::Link | Purpose::Inquiry);
        let has_announced = self.dial.is_some_and(compares) && env.policy().name.is_some();
        self.their_name.is_none() && (has_announced || self.unanswered.is_some())
    }

    fn send_name(&mut self, name: NameTag) -> Action {
        self.stage = AWAITING_GREETING;
        Action::SendName(name)
    }

    /// The refusal of a link or an inquiry, unless the names allow it.
    fn check_names(&self, theirs: Greeting, env: &impl Environment) -> Option<Action> {
        let policy = env.policy();
        let refusal = Greeting::refusal(policy.identity, theirs.sender, Refusal::Name.into());
        let are_both_named = policy.name.is_some() && theirs.claims.is_named;
        match self.their_name {
            Some(name) if Some(name) == policy.name => None,
            Some(name) if theirs.refusal.is_some() => {
                Some(Action::Close(Failure::OtherName(name, theirs)))
            }
            Some(name) => Some(self.fail(Some(refusal), Failure::OtherName(name, theirs))),
            None if theirs.refusal.is_some() => None,
            None if !are_both_named && may_mix(policy.identity.claims, theirs.claims) => None,
            None => Some(self.refuse(Refusal::Name.into(), Some(theirs), env)),
        }
    }

    fn on_hello(&self, hello: Greeting, env: &impl Environment) -> Action {
        let identity = env.policy().identity;
        if hello.refusal.is_some() {
            self.refuse(Refusal::NotAGreeting.into(), None, env)
        } else if hello.sender == OTHER_SHARD && !hello.has_current_protocol() {
            self.refuse(Refusal::Version.into(), Some(hello), env)
        } else if hello.sender == OTHER_SHARD {
            Action::Establish(Some(Greeting::between_shards(identity)), Established::Cluster)
        } else if matches!(hello.role, Role::BulkFromDialler | Role::BulkToDialler) {
            self.establish_bulk(hello, env)
        } else if let Some(refusal) = self.check_names(hello, env) {
            refusal
        } else if let Some(inquiry) = self.inquiry(&hello, env)
            && hello.receiver == ANYONE
        {
            Action::Establish(Some(Greeting::hello(identity, hello.sender)), inquiry)
        } else {
            self.establish_link(hello, env)
        }
    }

    fn on_answer(&self, answer: Greeting, dial: Dial, env: &impl Environment) -> Action {
        if let Purpose::Link | Purpose::Inquiry = dial.purpose
            && let Some(refusal) = self.check_names(answer, env)
        {
            return refusal;
        }
        match (dial.purpose, answer.refusal) {
            (_, Some(reason)) => Action::Close(Failure::RefusedByPeer(reason, answer)),
            (Purpose::Link, None) => self.establish_link(answer, env),
            (Purpose::Bulk { role, .. }, None)
                if (answer.sender, answer.role) == (dial.peer, role) =>
            {
                self.establish_bulk(answer, env)
            }
            (Purpose::Bulk { .. }, None) => {
                self.refuse(Refusal::WrongReceiver.into(), Some(answer), env)
            }
            (Purpose::Inquiry, None) => match self.inquiry(&answer, env) {
                Some(inquiry) => Action::Establish(None, inquiry),
                None => self.refuse(Refusal::Fingerprint.into(), Some(answer), env),
            },
            (Purpose::Cluster, None) if !answer.has_current_protocol() => {
                self.refuse(Refusal::Version.into(), Some(answer), env)
            }
            (Purpose::Cluster, None) if answer.sender == OTHER_SHARD => {
                Action::Establish(None, Established::Cluster)
            }
            (Purpose::Cluster, None) => self.refuse(Refusal::Fingerprint.into(), Some(answer), env),
        }
    }

    /// An inquiry needs the same files or the same name. [`Self::check_names`] comes first.
    fn inquiry(&self, theirs: &Greeting, env: &impl Environment) -> Option<Established> {
        match has_same_files(theirs, env.policy().identity) {
            true => Some(Established::Inquiry(theirs.sender)),
            false => self.their_name.map(|_| Established::Inquiry(ANYONE)),
        }
    }

    fn establish_link(&self, theirs: Greeting, env: &impl Environment) -> Action {
        let (policy, dialled) = (env.policy(), self.dial.map(|dial| dial.peer));
        if let Err(refused) = judge(&theirs, policy.identity, dialled, env.is_peer(theirs.sender)) {
            return self.refuse(refused, Some(theirs), env);
        }
        // A process that was stopped for a while finds many abandoned hellos in its backlog.
        if dialled.is_none() && !env.awaits_answer() {
            return Action::Close(Failure::Abandoned);
        }
        let live_link = env.link(theirs.sender).filter(|link| link.silent_ms < policy.claim_ms);
        let holder = live_link.map(|link| link.run).filter(|run| *run != theirs.run);
        if holder.is_some() {
            return self.refuse(Refused { reason: Refusal::Claimed, holder }, Some(theirs), env);
        }
        let answer =
            Greeting { role: Role::Control, ..Greeting::hello(policy.identity, theirs.sender) };
        Action::Establish(dialled.is_none().then_some(answer), Established::Link(theirs))
    }

    fn establish_bulk(&self, theirs: Greeting, env: &impl Environment) -> Action {
        let Greeting { sender: peer, receiver, run, role, fingerprint: token, .. } = theirs;
        let (identity, is_accepted) = (env.policy().identity, self.dial.is_none());
        let fits_link = env.link(peer).is_some_and(|link| {
            (link.run, link.token, link.is_encrypted) == (run, Some(token), self.is_encrypted)
        });
        if !fits_link || receiver != identity.me || is_accepted && !env.awaits_answer() {
            return Action::Close(Failure::Abandoned);
        }
        let answer = is_accepted.then(|| Greeting::join(identity, peer, role, token));
        let sends = (role == Role::BulkToDialler) == is_accepted;
        Action::Establish(answer, Established::Bulk { peer, sends })
    }

    fn check_certificate(
        &self,
        process: ProcessId,
        env: &impl Environment,
    ) -> Result<(), AuthenticationError> {
        if self.is_encrypted {
            env.check_certificate(process).map_err(AuthenticationError::Tls)?;
        }
        Ok(())
    }

    fn classify_end(&self, error: Option<io::Error>) -> Failure {
        // Probes and health checks end before the first byte, or right after the TLS handshake.
        let is_probe = self.dial.is_none()
            && matches!(self.stage, Stage::Detecting | AWAITING_GREETING)
            && error.as_ref().is_none_or(|error| error.kind() == ErrorKind::ConnectionReset);
        match (error, self.stage) {
            _ if is_probe => Failure::Abandoned,
            (Some(error), _) => Failure::Io(error),
            (None, Stage::Detecting | Stage::Tls) => Failure::ClosedDuringTls,
            (None, _) => Failure::ClosedBeforeGreeting,
        }
    }

    /// Refuses with the values of this process, so that the other side can log the difference.
    fn refuse(&self, refused: Refused, theirs: Option<Greeting>, env: &impl Environment) -> Action {
        let receiver = theirs.map_or(ANYONE, |theirs| theirs.sender);
        let refusal = Greeting::refusal(env.policy().identity, receiver, refused);
        self.fail(Some(refusal), Failure::Refused(refused, theirs))
    }

    /// Refuses an unauthenticated connection, which learns nothing but the `reason`.
    fn reject(&self, reason: Option<Refusal>, error: AuthenticationError) -> Action {
        self.fail(reason.map(Greeting::anonymous_refusal), Failure::Unauthenticated(error))
    }

    fn fail(&self, refusal: Option<Greeting>, failure: Failure) -> Action {
        match self.dial.map(|dial| dial.purpose) {
            None | Some(Purpose::Link) => Action::Refuse(refusal, failure),
            Some(Purpose::Bulk { .. } | Purpose::Inquiry | Purpose::Cluster) => {
                Action::Close(failure)
            }
        }
    }
}

/// The hello of a link or an inquiry, from a process that has a shard name.
fn announces_name(hello: &Greeting) -> bool {
    hello.claims.is_named
        && hello.refusal.is_none()
        && hello.sender != OTHER_SHARD
        && matches!(hello.role, Role::Single | Role::Control)
}

/// The process that a hello claims to come from. Other files may use its id for another process,
/// and such a sender gets no link.
fn sender_of(hello: &Greeting, ours: Identity) -> ProcessId {
    let has_other_files = announces_name(hello) && !has_same_files(hello, ours);
    if has_other_files {
        ANYONE
    } else {
        hello.sender
    }
}
