//! `mako-raft transfer`: makes another process the leader, by preferring it.

use std::time::{Duration, Instant};

use crate::arguments::Transfer;
use crate::replicas::Replicas;
use crate::{ask, Unfinished};

/// Between two looks whether it leads.
const AGAIN: Duration = Duration::from_millis(200);

pub fn run(wish: &Transfer) -> Result<String, Unfinished> {
    let replicas = Replicas::of(&wish.shard)?;
    // Every replica passes the command on to the leader.
    let found = replicas.any_control_socket();
    let replicas =
        found.as_ref().map_or(replicas.clone(), |(_, status)| replicas.updated_by(status));
    let target = replicas.voter(&wish.to)?;
    let (name, (socket, _)) = (&target.name, found?);
    let site = target.sites.first().map_or(0, |site| site.0);
    ask::order(&socket, &format!("/preferred-leader/{site}"))?;
    let until = Instant::now() + wish.timeout;
    loop {
        let left = until.saturating_duration_since(Instant::now()).max(AGAIN);
        let reason = match ask::status_within(&socket, left) {
            Ok(status) if status["replica"]["leader"] == name.as_str() => {
                return Ok(format!("{name} leads, and is preferred from now on.\n"));
            }
            Ok(status) => status["reason"].as_str().map(str::to_owned),
            Err(why) => Some(why.into()),
        };
        if Instant::now() >= until {
            let reason = reason.map_or_else(String::new, |reason| format!(" ({reason})"));
            return Err(Unfinished::NotYet(format!(
                "{name} is preferred from now on, and does not lead after {} s{reason}. It leads once it runs, is connected and \
                 has a complete database: see mako-raft status.",
                wish.timeout.as_secs()
            )));
        }
        std::thread::sleep(AGAIN);
    }
}
