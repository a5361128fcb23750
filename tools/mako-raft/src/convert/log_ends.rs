//! Which replica is converted: the one that would win an election in every group.
//!
//! A machine has the logs of its own replica only, so the operator carries a word from one to the
//! other. `0:4.15:17a9a5f60d137ac7,1:4.24:09cf1d8a6e2b4c31@p1` says of p1 that its log in group 0
//! ends with entry 15 of term 4, in this lineage. Lineages that this one continues follow with
//! `+`. No shell changes any of these characters.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use mako_raft::ids::ProcessId;

use super::former_logs::FormerLog;
use super::replica::Replica;
use crate::Unfinished;

/// Where the log of one group ends, and what it began with.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LogEnd {
    term: u64,
    index: u64,
    /// Its lineage and those that it continues; empty where nothing was ever logged.
    lineage: Vec<u64>,
}

impl LogEnd {
    /// As an election has it: by term, then by length. A later generation wins over those that it
    /// continues. `None`: the two logs have different beginnings.
    fn compare(&self, other: &Self) -> Option<Ordering> {
        match (self.lineage.first(), other.lineage.first()) {
            (None, None) => Some(Ordering::Equal),
            (None, _) => Some(Ordering::Less),
            (_, None) => Some(Ordering::Greater),
            (Some(ours), Some(theirs)) if ours == theirs => {
                Some((self.term, self.index).cmp(&(other.term, other.index)))
            }
            (Some(ours), _) if other.lineage.contains(ours) => Some(Ordering::Less),
            (_, Some(theirs)) if self.lineage.contains(theirs) => Some(Ordering::Greater),
            _ => None,
        }
    }
}

/// Where the logs of one replica end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEnds {
    name: String,
    groups: BTreeMap<u16, LogEnd>,
}

impl LogEnds {
    /// Of the replica at hand.
    pub fn of(replica: &Replica, logs: &[FormerLog]) -> Self {
        let groups = logs.iter().map(|log| {
            let (term, index, lineage) = log.end();
            (log.group.0, LogEnd { term, index, lineage })
        });
        Self { name: replica.name().to_owned(), groups: groups.collect() }
    }

    fn parse(word: &str) -> Option<Self> {
        let (groups, name) = word.split_once('@')?;
        let group = |text: &str| {
            let (group, rest) = text.split_once(':')?;
            let (end, lineages) = rest.split_once(':')?;
            let (term, index) = end.split_once('.')?;
            let lineages = lineages.split('+').filter(|lineage| !lineage.is_empty());
            let lineage = lineages.map(|id| u64::from_str_radix(id, 16).ok());
            let lineage = lineage.collect::<Option<_>>()?;
            let end = LogEnd { term: term.parse().ok()?, index: index.parse().ok()?, lineage };
            Some((group.parse().ok()?, end))
        };
        let groups = groups.split(',').map(group).collect::<Option<_>>()?;
        Some(Self { name: name.to_owned(), groups })
    }
}

impl fmt::Display for LogEnds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let group = |(group, LogEnd { term, index, lineage }): (&u16, &LogEnd)| {
            let lineage: Vec<String> = lineage.iter().map(|id| format!("{id:016x}")).collect();
            format!("{group}:{term}.{index}:{}", lineage.join("+"))
        };
        let groups: Vec<String> = self.groups.iter().map(group).collect();
        write!(f, "{}@{}", groups.join(","), self.name)
    }
}

/// Who is converted.
#[derive(Debug, PartialEq, Eq)]
pub enum Choice {
    /// The replica at hand.
    This,
    /// Another one.
    Other(String),
    /// Nobody yet: the words of these are missing.
    Missing(Vec<String>),
    /// None has the longest log in every group; who has it in which.
    Nobody(String),
}

/// Judges by the words of the others, and by whose logs are lost.
pub fn choose(
    replica: &Replica,
    ours: &LogEnds,
    words: &[String],
    lost: &[String],
) -> Result<Choice, Unfinished> {
    let mut known = BTreeMap::from([(replica.id(), ours.clone())]);
    for word in words {
        add_word(replica, &mut known, word)
            .map_err(|what| Unfinished::Arguments(format!("--ends {word}: {what}")))?;
    }
    for name in lost {
        let what = match replica.voter_named(name) {
            Some(process) if !known.contains_key(&process) => continue,
            Some(_) => "this replica's log position is known, so its logs are not lost",
            None => "the shard has no voter of this name",
        };
        return Err(Unfinished::Arguments(format!("--lost {name}: {what}")));
    }
    let others = replica.group.voters.iter().filter(|process| !known.contains_key(process));
    let others = others.map(|process| replica.name_of(*process).to_owned());
    let missing: Vec<String> = others.filter(|name| !lost.contains(name)).collect();
    if !missing.is_empty() {
        return Ok(Choice::Missing(missing));
    }
    // Of equals everybody has to choose the same one, or each would become a shard of its own.
    let first = replica.group.designated.and_then(|process| known.remove(&process));
    let candidates: Vec<LogEnds> = first.into_iter().chain(known.into_values()).collect();
    Ok(match longest(&candidates).map_err(Unfinished::Failed)? {
        Ok(ends) if ends.name == ours.name => Choice::This,
        Ok(ends) => Choice::Other(ends.name.clone()),
        Err(per_group) => Choice::Nobody(per_group),
    })
}

fn add_word(
    replica: &Replica,
    known: &mut BTreeMap<ProcessId, LogEnds>,
    word: &str,
) -> Result<(), String> {
    let ends = LogEnds::parse(word)
        .ok_or("invalid token; copy the whole token that this command printed")?;
    let process = replica
        .voter_named(&ends.name)
        .ok_or("the token does not belong to a voter of this shard")?;
    if !known.values().all(|other| other.groups.keys().eq(ends.groups.keys())) {
        return Err(format!("{} has different Raft groups", ends.name));
    }
    match known.insert(process, ends.clone()) {
        Some(other) if other != ends => Err(format!(
            "the logs of {} have changed since this token was printed; get a new token",
            ends.name
        )),
        _ => Ok(()),
    }
}

/// The first that has no shorter log than another in any group. Where there is none: who has the
/// longest in which group.
///
/// # Errors
/// The logs of two replicas can't be compared.
fn longest(candidates: &[LogEnds]) -> Result<Result<&LogEnds, String>, String> {
    let mut leaders = Vec::new();
    for group in candidates[0].groups.keys() {
        let mut best = vec![&candidates[0]];
        for other in &candidates[1..] {
            match other.groups[group].compare(&best[0].groups[group]) {
                Some(Ordering::Greater) => best = vec![other],
                Some(Ordering::Equal) => best.push(other),
                Some(Ordering::Less) => {}
                None => {
                    return Err(format!(
                        "the logs of {} and {} in group {group} have unrelated lineages: these \
                         are two shards. Decide which one to keep, and name the replicas of the \
                         other with --lost",
                        best[0].name, other.name
                    ))
                }
            }
        }
        leaders.push((group, best));
    }
    let leads_all = |ends: &&LogEnds| leaders.iter().all(|(_, best)| best.contains(ends));
    Ok(candidates.iter().find(leads_all).ok_or_else(|| {
        let described =
            leaders.iter().map(|(group, best)| format!("group {group}: {}", best[0].name));
        described.collect::<Vec<_>>().join(", ")
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn longest_of(words: &[&str]) -> Result<Result<String, String>, String> {
        let ends: Vec<LogEnds> =
            words.iter().map(|word| LogEnds::parse(word).expect(word)).collect();
        longest(&ends).map(|longest| longest.map(|ends| ends.name.clone()))
    }

    fn chosen(name: &str) -> Result<Result<String, String>, String> {
        Ok(Ok(name.to_owned()))
    }

    #[test]
    fn a_word_says_the_same_after_its_way_and_a_part_of_one_is_refused() {
        let word = "0:4.15:00000000000000aa+0000000000000009,1:0.0:@p1";
        let parsed = LogEnds::parse(word).unwrap();
        assert_eq!(parsed.to_string(), word);
        assert_eq!(parsed.groups[&0].lineage, [0xaa, 9]);
        assert!(parsed.groups[&1].lineage.is_empty());
        for cut in 0..word.find('@').unwrap() {
            assert_eq!(LogEnds::parse(&word[..=cut]), None);
        }
    }

    #[test]
    fn the_longest_log_is_that_of_the_later_term_and_then_the_one_with_more_entries() {
        assert_eq!(longest_of(&["0:2.9:a@x", "0:3.5:a@y", "0:3.4:a@z"]), chosen("y"));
        assert_eq!(longest_of(&["0:2.9:a@x", "0:2.9:a@y"]), chosen("x"), "the first of equals");
        assert_eq!(longest_of(&["0:0.0:@x", "0:1.1:a@y"]), chosen("y"));
    }

    #[test]
    fn a_replica_is_chosen_only_if_none_of_its_logs_is_shorter_than_another() {
        assert_eq!(longest_of(&["0:2.9:a,1:2.4:b@x", "0:2.9:a,1:2.5:b@y"]), chosen("y"));
        let split = longest_of(&["0:2.9:a,1:2.4:b@x", "0:2.8:a,1:2.5:b@y"]);
        assert_eq!(split, Ok(Err("group 0: x, group 1: y".into())));
    }

    #[test]
    fn a_generation_wins_over_those_that_it_continues_and_over_no_other() {
        assert_eq!(longest_of(&["0:7.90:a@x", "0:2.5:b+a@y"]), chosen("y"));
        assert_eq!(longest_of(&["0:2.5:b+a@y", "0:7.90:a@x"]), chosen("y"));
        let text = longest_of(&["0:7.90:b+a@x", "0:2.5:c+a@y"]).unwrap_err();
        let part = "the logs of x and y in group 0 have unrelated lineages";
        assert!(text.contains(part), "{text}");
    }
}
