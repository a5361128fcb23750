//! The handshake, which every connection passes: dialled or accepted, with or without TLS, and for
//! a link, a bulk connection, an inquiry or another shard.
//!
//! After the optional TLS handshake, the dialling side sends a *greeting*, its hello. The other
//! side answers with its own. A refusal is a greeting with a reason, so both sides can log the
//! cause with the values of both.
//!
//! | file | job |
//! |---|---|
//! | `machine.rs` | the state machine, without I/O. Read this first |
//! | `policy.rs`, `failure.rs` | what it is told, and how it can fail |
//! | `greeting.rs`, `rules.rs` | the wire format; which processes may connect |
//! | `name_tag.rs` | how two named shards compare their names |
//! | `driver.rs` | runs the machine on a socket |
//! | `pending.rs` | all unfinished handshakes, and the limit on them |
//! | `explain.rs`, `report.rs` | the log messages |

mod driver;
mod explain;
mod failure;
mod greeting;
mod machine;
mod name_tag;
mod pending;
mod policy;
mod report;
mod rules;

pub(super) use driver::{Context, Handshake, LinkStates};
pub(super) use explain::{explain_failure, explain_mismatch, OTHER_MEMBERS};
pub use explain::{explain_levels, explain_refused, explain_refusing, EARLIER_RELEASE};
pub use failure::{AuthenticationError, Failure};
pub use greeting::{
    may_become_greeting, Claims, Greeting, Identity, Refusal, Refused, Role, ANYONE,
    GREETING_BYTES, OTHER_SHARD, PROTOCOL_VERSION,
};
pub use machine::{Action, Established, Input, Machine, Stage};
pub use name_tag::NameTag;
pub(super) use pending::Handshakes;
pub use policy::{Dial, Environment, LinkState, Policy, Purpose, TlsMode};
pub(super) use report::FailedHandshake;
pub use rules::{has_same_files, judge, may_mix, presence_after_refusal, stranger};

#[cfg(test)]
mod tests;
