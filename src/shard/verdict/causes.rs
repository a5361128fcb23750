//! The causes that replicas know. They come before general advice, which may discard data.

use std::collections::BTreeMap;

use super::{leader, printable, reached, Answer, Answers, Problem};

/// Sentences for the refusals between members, and for the host's calls that keep failing.
pub fn causes(answers: &Answers<'_, impl Answer>) -> Vec<String> {
    let calls = reached(answers).filter_map(|(name, answer)| {
        Some(format!("{name}: {}.", printable(answer.cluster.as_ref()?.failing_calls.as_ref()?)))
    });
    refusals(answers).into_iter().chain(calls).collect()
}

/// One sentence for each pair of members. Without a leader, nobody reports the missing links, so
/// any error between two running members is included.
fn refusals(answers: &Answers<'_, impl Answer>) -> Vec<String> {
    let mut by_pair = BTreeMap::new();
    for (name, answer) in reached(answers) {
        for link in answer.link_errors.iter().filter(|link| link.shard.is_none()) {
            let other = printable(&link.to);
            let is_unexplained = leader(answers).is_none()
                && !link.has_old_connection
                && reached(answers).any(|(running, _)| running == other);
            if !link.refused && !is_unexplained {
                continue;
            }
            let mut pair = [name.clone(), other.clone()];
            pair.sort();
            if link.refused || !by_pair.contains_key(&pair) {
                by_pair.insert(pair, printable(&link.sentence(&name)));
            }
        }
    }
    by_pair.into_values().collect()
}

/// Puts the refusals between members in front of `advice`.
pub(super) fn before(advice: String, answers: &Answers<'_, impl Answer>) -> String {
    let mut sentences = refusals(answers);
    sentences.push(advice);
    sentences.join(" ")
}

/// An interrupted epoch is only a symptom, so it is checked after everything else.
pub(super) fn check_interruption(answers: &Answers<'_, impl Answer>) -> Result<(), Problem> {
    match reached(answers).find_map(|(_, answer)| answer.cluster.as_ref()?.interruption.as_ref()) {
        Some(interruption) => Err(Problem::NotYet(format!("{}.", printable(interruption)))),
        None => Ok(()),
    }
}
