//! The HTTP headers that say which replica a request is for, and which one replied.
//!
//! Replicas on one machine can be given the same port or socket path by mistake, so an address
//! does not identify a replica. A message without these headers is accepted: it comes from a
//! general client such as curl, or from an earlier release.

use crate::config::Configuration;
use crate::ids::ProcessId;
use crate::types::members::ShardName;

const SHARD: &str = "Mako-Raft-Shard";
const SHARD_NAME: &str = "Mako-Raft-Shard-Name";
const PROCESS: &str = "Mako-Raft-Process";

/// One process of one shard.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The shard's fingerprint. `None` stands for any shard.
    shard: Option<String>,
    shard_name: Option<ShardName>,
    process: String,
}

impl Identity {
    /// The identity of `process` according to these files.
    pub fn of(configuration: &Configuration, process: ProcessId) -> Self {
        Self::named(configuration, configuration.topology.name_of(process))
    }

    /// The same for a process that the files need not list.
    pub fn named(configuration: &Configuration, process: &str) -> Self {
        Self {
            shard: Some(format!("{:016x}", configuration.topology.fingerprint)),
            shard_name: configuration.settings.shard_name.clone(),
            process: process.to_owned(),
        }
    }

    /// The same process in whichever shard runs at its address. Only for reading its status.
    pub fn in_any_shard(self) -> Self {
        Self { shard: None, ..self }
    }

    /// The name of the process.
    pub fn process(&self) -> &str {
        &self.process
    }

    /// The shard's fingerprint.
    pub(super) fn shard(&self) -> Option<&str> {
        self.shard.as_deref()
    }

    /// The header lines for a request to this replica, or for a reply from it.
    pub fn headers(&self) -> String {
        let name = self.shard_name.as_ref().map(|name| format!("{SHARD_NAME}: {name}\r\n"));
        let shard = self.shard().map(|it| format!("{SHARD}: {it}\r\n")).unwrap_or_default();
        format!("{shard}{}{PROCESS}: {}\r\n", name.unwrap_or_default(), self.process)
    }

    /// Checks the headers of an HTTP request or reply.
    ///
    /// # Errors
    /// The message names another replica. The text is "OTHER, not to THIS".
    pub fn check(&self, message: &str) -> Result<(), String> {
        let process = header(message, PROCESS).unwrap_or(&self.process);
        // Release 0.7.0 appends the fingerprint of the files in `raft.moved_from`.
        let shard = header(message, SHARD).and_then(|list| list.split(',').next());
        let names = header(message, SHARD_NAME).zip(self.shard_name.as_ref().map(|it| it.as_str()));
        let (theirs, ours) = names.or(shard.zip(self.shard())).unwrap_or_default();
        if theirs != ours {
            let expected = &self.process;
            return Err(format!(
                "{process:.255} of shard {theirs:.128}, not to {expected} of shard {ours}"
            ));
        }
        if process != self.process {
            return Err(format!("{process:.255}, not to {}", self.process));
        }
        Ok(())
    }

    /// Adds the headers to a reply, after its status line.
    pub(super) fn label(&self, mut reply: Vec<u8>) -> Vec<u8> {
        if let Some(end) = reply.iter().position(|&byte| byte == b'\n') {
            reply.splice(end + 1..end + 1, self.headers().into_bytes());
        }
        reply
    }
}

fn header<'a>(message: &'a str, name: &str) -> Option<&'a str> {
    let lines = message.trim_start().lines().skip(1).take_while(|line| !line.is_empty());
    let mut headers = lines.filter_map(|line| line.split_once(':'));
    headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(process: &str, shard: &str) -> Identity {
        Identity { shard: Some(shard.into()), shard_name: None, process: process.into() }
    }

    fn check(own: &Identity, named: &Identity) -> Result<(), String> {
        own.check(&format!("POST / HTTP/1.1\r\n{}\r\n", named.headers()))
    }

    #[test]
    fn another_process_or_shard_is_a_mismatch() {
        let own = identity("p1", "a");
        assert_eq!(check(&own, &own), Ok(()));
        assert_eq!(check(&own, &identity("p2", "a")).unwrap_err(), "p2, not to p1");
        let error = check(&own, &identity("p1", "b")).unwrap_err();
        assert_eq!(error, "p1 of shard b, not to p1 of shard a");
        own.check("\r\nGET / HTTP/1.0\nmako-raft-process:p2\n\n").unwrap_err();
        own.check("HTTP/1.1 200 OK\r\n\r\nMako-Raft-Process: p2\r\n").expect("not a header");
    }

    #[test]
    fn names_decide_if_both_sides_have_one() {
        let named =
            |name: &str, shard| Identity { shard_name: name.parse().ok(), ..identity("p1", shard) };
        assert_eq!(check(&named("x", "a"), &named("x", "b")), Ok(()));
        assert_eq!(check(&named("x", "a"), &identity("p1", "a")), Ok(()));
        let error = check(&named("x", "a"), &named("y", "a")).unwrap_err();
        assert_eq!(error, "p1 of shard y, not to p1 of shard x");
    }
}
