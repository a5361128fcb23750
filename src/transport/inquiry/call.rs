//! One connection of an inquiry, from either side.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use mio::Interest;
use rustix::net::sockopt;

use super::context::Context;
use super::exchange::Exchange;
use crate::ids::{ProcessId, Time};
use crate::transport::half_open::{dial, HalfOpen, Step};
use crate::transport::handshake::{compare_files, Greeting, ANYONE};
use crate::types::introduction::Presence;
use crate::types::tls::Subject;

/// An unanswered call stays open, so TCP has to notice if the other machine goes away.
const KEEP_ALIVE: Duration = Duration::from_secs(1);
const UNACKNOWLEDGED_MS: u32 = 5_000;

/// How a call ended.
pub enum Outcome {
    Introduced(ProcessId, Bytes),
    NotIntroduced(Presence),
    /// The peer has no TLS, which is allowed here.
    NeedsPlaintext,
}

const ABSENT: Outcome = Outcome::NotIntroduced(Presence::Absent);

enum Stage {
    /// With TLS: whose certificate the other side must present.
    Handshake(Option<Subject>),
    Greeted(ProcessId),
    Exchange(ProcessId, Exchange),
}

pub struct Call {
    half: Box<HalfOpen>,
    stage: Stage,
}

impl Call {
    pub fn dial(
        peer: ProcessId,
        address: SocketAddr,
        subject: Option<Subject>,
        context: &Context,
    ) -> io::Result<Self> {
        let mut stream = dial(address)?;
        sockopt::set_socket_keepalive(&stream, true)?;
        sockopt::set_tcp_keepidle(&stream, KEEP_ALIVE)?;
        sockopt::set_tcp_keepintvl(&stream, KEEP_ALIVE)?;
        // Some sandboxes lack this option, and must not make every peer seem absent.
        let _ = sockopt::set_tcp_user_timeout(&stream, UNACKNOWLEDGED_MS);
        let interest = Interest::READABLE | Interest::WRITABLE;
        context.registry.register(&mut stream, context.token, interest)?;
        let half = Box::new(HalfOpen::dialled(stream, peer, address, context.deadline(), 0));
        Ok(Self { half, stage: Stage::Handshake(subject) })
    }

    /// Continues an accepted connection, whose certificate and fingerprint have been checked.
    pub fn answer(
        mut half: Box<HalfOpen>,
        hello: &Greeting,
        context: &Context,
    ) -> io::Result<Self> {
        let interest = Interest::READABLE | Interest::WRITABLE;
        context.registry.reregister(half.channel.socket_mut(), context.token, interest)?;
        half.say(&Greeting::answer(context.identity, hello))?;
        half.deadline = context.deadline();
        Ok(Self { half, stage: Stage::Greeted(hello.sender) })
    }

    /// `None` while the call continues.
    pub fn step(&mut self, context: &Context, ours: &dyn Fn() -> Bytes) -> Option<Outcome> {
        // All calls share one token, so any of them may be the one that is ready.
        (self.half.readable, self.half.writable) = (true, true);
        let outcome = self.advance(context, ours).unwrap_or(Some(ABSENT));
        outcome.or((self.half.is_connecting() && self.is_overdue(context.now)).then_some(ABSENT))
    }

    pub fn is_overdue(&self, now: Time) -> bool {
        now >= self.half.deadline
    }

    fn advance(
        &mut self,
        context: &Context,
        ours: &dyn Fn() -> Bytes,
    ) -> io::Result<Option<Outcome>> {
        loop {
            let subject = match &mut self.stage {
                Stage::Handshake(subject) => subject.as_ref(),
                Stage::Greeted(from) => {
                    self.stage = Stage::Exchange(*from, Exchange::new(&ours()));
                    continue;
                }
                Stage::Exchange(from, exchange) => {
                    let theirs = exchange.step(&mut self.half.channel)?;
                    return Ok(theirs.map(|body| Outcome::Introduced(*from, body)));
                }
            };
            let hello = Greeting::hello(context.identity, ANYONE);
            match (self.half.step(), context.encryption.zip(subject)) {
                (Step::Waiting, _) => return Ok(None),
                (Step::Connected, None) => self.half.say(&hello)?,
                (Step::Connected, Some((encryption, subject))) => {
                    let host = subject.hosts.first().map(String::as_str);
                    self.half.begin_tls(encryption.begin_handshake(host)?);
                }
                (Step::Secured, Some((_, subject))) => {
                    let session = self.half.channel.session();
                    let certificate = session.and_then(|session| session.peer_certificate());
                    if certificate.is_none_or(|it| it.check_name(subject).is_err()) {
                        return Ok(Some(ABSENT));
                    }
                    self.half.say(&hello)?;
                }
                (Step::LacksTls, Some((encryption, _))) if !encryption.is_required() => {
                    return Ok(Some(Outcome::NeedsPlaintext));
                }
                (Step::Greeted(Ok(answer)), _)
                    if compare_files(&answer, context.identity).is_some() =>
                {
                    if answer.refusal.is_some() {
                        return Ok(Some(Outcome::NotIntroduced(Presence::EarlierRelease)));
                    }
                    self.stage = Stage::Greeted(answer.sender);
                }
                _ => return Ok(Some(ABSENT)),
            }
            self.half.deadline = context.deadline();
        }
    }
}
