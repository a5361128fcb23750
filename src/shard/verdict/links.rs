//! Describes the links that do not work, with the errors that their ends report.

use super::{printable, reached, word, Answer, Answers};
use crate::shard::report::{LinkError, MissingLink};

/// Two sentences: the link with its last errors, and what to do.
pub(super) fn explain(link: &MissingLink, answers: &Answers<'_, impl Answer>) -> String {
    let mut errors = Vec::new();
    for (name, answer) in reached(answers) {
        let is_of_link = |it: &&LinkError| {
            let is_outbound =
                answer.process == link.process && link.to.as_ref().is_none_or(|to| *to == it.to);
            let is_inbound = link.shard.is_none()
                && link.to.as_ref() == Some(&answer.process)
                && it.to == link.process;
            it.shard == link.shard && (is_outbound || is_inbound)
        };
        let error = answer.link_errors.iter().find(is_of_link);
        errors.extend(error.map(|it| format!("{name}: {}", printable(&it.error))));
    }
    // A link that is refused has an error. One that stalls is opened again, and then has none.
    let (errors, advice) = match errors.is_empty() {
        true => (String::new(), "also with large packets"),
        false => (format!(" ({})", errors.join("; ")), "their files and their certificates"),
    };
    format!("{}{errors}. Check the network between them, {advice}.", word(link))
}

/// The replicas with a link to another shard that works only because it is old, each with the
/// explanation. A replica tries that out whenever its TLS files change.
pub fn unrenewable_links<'a>(
    answers: &'a Answers<'_, impl Answer>,
) -> impl Iterator<Item = (String, String)> + 'a {
    reached(answers).filter_map(|(name, answer)| {
        let old = answer.link_errors.iter().filter(|it| it.has_old_connection);
        let (shard, link) = old.filter_map(|it| Some((it.shard?, it))).next()?;
        let problem = format!(
            "{name} could not open its link to {} of shard {shard} again ({}). Check that \
             raft.tls.cluster_ca has the CAs of all shards, on every replica.",
            printable(&link.to),
            printable(&link.error)
        );
        Some((name, problem))
    })
}
