//! The page for people. Its facts are there without JavaScript; with it they follow the shard.

use std::fmt::{Display, Write as _};
use std::time::Duration;

use crate::config::topology::Process;
use crate::helper::stats::database_word;
use crate::ids::ProcessId;
use crate::replica::output::{PeerView, Status};

use super::authority;
use super::curves::{picture, Point};
use super::history::{History, Pace};
use super::moment::Moment;
use super::page::{Page, HTML};
use super::snapshot;

/// `{title}` and `{main}`, in this order, stand for what is written here.
const TEMPLATE: &str = include_str!("overview.html");

pub(super) fn page(moment: &Moment<'_>, history: &History) -> Page {
    let name = escaped(moment.name(moment.topology.me));
    let report = moment.snapshot_report();
    let warnings = report.as_ref().map(snapshot::html::warnings).unwrap_or_default();
    let snapshots = report.as_ref().map(snapshot::html::details).unwrap_or_default();
    // Empty sections are written too, because the page's script only replaces existing ones.
    let main = [
        format!("<h1 id=\"name\">{name}</h1>"),
        verdict(moment),
        format!("<section id=\"warnings\">{warnings}</section>"),
        processes(moment),
        format!("<section id=\"snapshots\">{snapshots}</section>"),
        curves(&history.paces()),
        partitions(moment),
    ];
    let (head, rest) = TEMPLATE.split_once("{title}").unwrap_or_default();
    let (middle, tail) = rest.split_once("{main}").unwrap_or_default();
    Page { status: 200, kind: HTML, body: [head, &name, middle, &main.concat(), tail].concat() }
}

/// Text of the configuration or of a host, where it can only be text.
pub(super) fn escaped(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => safe.push_str("&amp;"),
            '<' => safe.push_str("&lt;"),
            '>' => safe.push_str("&gt;"),
            '"' => safe.push_str("&quot;"),
            '\'' => safe.push_str("&#39;"),
            _ => safe.push(letter),
        }
    }
    safe
}

fn verdict(moment: &Moment<'_>) -> String {
    let (class, text) = match moment.shard_accepts() {
        Ok(()) => ("verdict", format!("The shard accepts logs.{}", leader(moment))),
        Err(reason) => ("verdict bad", format!("The shard accepts no logs: {}.", escaped(&reason))),
    };
    let survives = moment.replica.as_ref().ok().and_then(|status| status.survives);
    let survives = survives.map_or_else(String::new, |survives| {
        let times = |failures| match failures {
            0 => "no further failure".to_owned(),
            1 => "one more failure".to_owned(),
            more => format!("{more} more failures"),
        };
        let (log, databases) = (times(survives.log), times(survives.databases));
        format!("<br>Its log survives {log}, its databases survive {databases}.")
    });
    format!("<p id=\"verdict\" role=\"status\" class=\"{class}\">{text}{survives}</p>")
}

fn leader(moment: &Moment<'_>) -> String {
    let leader = moment.replica.as_ref().ok().and_then(|status| status.leader);
    leader.map_or_else(String::new, |leader| format!(" {} leads.", escaped(moment.name(leader))))
}

fn processes(moment: &Moment<'_>) -> String {
    let mut rows = String::new();
    for process in &moment.topology.processes {
        let is_this = process.id == moment.topology.me;
        let peer = moment.peers.iter().find(|peer| peer.process == process.id);
        let status = moment.replica.as_ref().ok();
        let (role, lag, database) = match (status, peer) {
            (Some(status), _) if is_this => (
                status.role.to_owned(),
                behind(status, Some(status.delivered.0)),
                moment.has_complete_database(),
            ),
            (Some(status), Some(peer)) => {
                let delivered = peer.delivered.map(|delivered| delivered.0);
                (role_of(peer, status), behind(status, delivered), peer.has_complete_database)
            }
            _ => ("unknown".to_owned(), String::new(), None),
        };
        let answers =
            peer.and_then(|peer| peer.round_trips.percentile(50)).map_or_else(String::new, short);
        let name = named(moment, process, is_this);
        let _ = write!(
            rows,
            "<tr><td>{name}</td><td>{role}</td><td class=\"number\">{lag}</td><td>{}</td><td class=\"number\">{answers}</td></tr>",
            database_word(database)
        );
    }
    let leads =
        moment.replica.as_ref().is_ok_and(|status| status.leader == Some(moment.topology.me));
    let hint = match leads {
        true => "<p>Behind: committed entries that its callbacks have not delivered.</p>",
        false => "<p>The leader's page knows how far the others are behind.</p>",
    };
    format!(
        "<section id=\"processes\"><h2>Processes</h2><div class=\"wide\"><table><tr><th>process</th><th>role</th>\
         <th class=\"number\">behind</th><th>database</th><th class=\"number\">answers in</th></tr>{rows}</table></div>{hint}</section>"
    )
}

/// With a link to its own page, where it has one.
fn named(moment: &Moment<'_>, process: &Process, is_this: bool) -> String {
    let name = escaped(&process.name);
    match moment.configuration.status_port_of(process) {
        _ if is_this => format!("<strong>{name}</strong> (this)"),
        Some(port) if moment.configuration.settings.status_listen.is_none() => {
            let place = escaped(&authority(&process.host, port));
            format!("<a href=\"http://{place}/\">{name}</a>")
        }
        _ => name,
    }
}

fn role_of(peer: &PeerView, status: &Status) -> String {
    let is = |processes: &[ProcessId]| processes.contains(&peer.process);
    let role = match peer.has_complete_database {
        _ if status.leader == Some(peer.process) => "leader",
        Some(false) if is(&status.voters) => "witness",
        _ if is(&status.voters) => "follower",
        _ if is(&status.learners) => "learner",
        _ => "no member",
    };
    if peer.is_connected {
        role.to_owned()
    } else {
        format!("{role}, not connected")
    }
}

/// How many committed entries its callbacks have not delivered.
fn behind(status: &Status, delivered: Option<u64>) -> String {
    delivered
        .map_or_else(String::new, |delivered| grouped(status.commit.0.saturating_sub(delivered)))
}

fn curves(paces: &[Pace]) -> String {
    let points = |value: &dyn Fn(&Pace) -> Option<f64>| -> Vec<Point> {
        paces.iter().filter_map(|pace| Some((pace.ago, value(pace)?))).collect()
    };
    let seconds = |took: Option<Duration>| took.map(|took| took.as_secs_f64());
    let now = paces.last();
    let (logs, bytes) = now.map_or((0.0, 0.0), |pace| (pace.logs_per_s, pace.bytes_per_s));
    let bytes = if bytes < 1e6 {
        format!("{:.0} kB/s", bytes / 1e3)
    } else {
        format!("{:.0} MB/s", bytes / 1e6)
    };
    let rate = format!("{} logs/s, {bytes}", grouped(logs.round() as u64));
    let rates = picture(
        "logs delivered here per second",
        &[("first", points(&|pace| Some(pace.logs_per_s)))],
    );
    let latency = match now.and_then(|pace| Some((pace.median?, pace.percentile_99?))) {
        Some((median, most)) => format!(
            "<span class=\"first-name\">half within {}</span>, <span class=\"second-name\">99 % within {}</span>",
            short(median),
            short(most)
        ),
        None => "no log of this process was delivered in the last seconds".to_owned(),
    };
    let latencies = picture(
        "time from a log's acceptance to its callback",
        &[
            ("first", points(&|pace| seconds(pace.median))),
            ("second", points(&|pace| seconds(pace.percentile_99))),
        ],
    );
    let minutes = paces.first().map_or(0, |pace| pace.ago.as_secs().div_ceil(60));
    format!(
        "<section id=\"rate\"><h2>Delivered here</h2><p>{rate}; the last {minutes} min:</p>{rates}</section>\
         <section id=\"latency\"><h2>From acceptance to callback</h2><p>{latency}</p>{latencies}</section>"
    )
}

fn partitions(moment: &Moment<'_>) -> String {
    let mut rows = String::new();
    for port in moment.runtime.ports() {
        let counters = port.counters();
        let numbers = [
            counters.submitted,
            port.delivered().0,
            port.committed().0.saturating_sub(port.delivered().0),
            counters.outstanding,
            counters.refused,
            counters.lost,
            port.waiting_submitters() as u64,
        ];
        let _ = write!(rows, "<tr><td>{}</td>", port.partition());
        numbers.iter().for_each(|&number| {
            let _ = write!(rows, "<td class=\"number\">{}</td>", grouped(number));
        });
        rows.push_str("</tr>");
    }
    let heads = [
        "submitted",
        "delivered slot",
        "not delivered",
        "outstanding",
        "refused",
        "lost",
        "waiting threads",
    ];
    let heads: String =
        heads.iter().map(|head| format!("<th class=\"number\">{head}</th>")).collect();
    format!(
        "<section id=\"partitions\"><h2>Partitions</h2><div class=\"wide\"><table><tr><th>partition</th>{heads}</tr>{rows}</table></div></section>"
    )
}

/// In the unit that people would use.
fn short(took: Duration) -> String {
    let us = took.as_micros();
    match us {
        0..1_000 => format!("{us} µs"),
        1_000..1_000_000 => format!("{:.1} ms", us as f64 / 1e3),
        _ => format!("{:.1} s", us as f64 / 1e6),
    }
}

/// 12,345.
pub(super) fn grouped(number: impl Display) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text_and_numbers_can_be_read() {
        assert_eq!(
            escaped("<a href='x'>&\"</a>"),
            "&lt;a href=&#39;x&#39;&gt;&amp;&quot;&lt;/a&gt;"
        );
        assert_eq!([0, 999, 1_000, 1_234_567].map(grouped), ["0", "999", "1,000", "1,234,567"]);
        let took = [70, 3_200, 6_553_600].map(|us| short(Duration::from_micros(us)));
        assert_eq!(took, ["70 µs", "3.2 ms", "6.6 s"]);
    }

    #[test]
    fn curves_of_a_process_that_has_just_started_are_empty_and_say_so() {
        let html = curves(&[]);
        assert!(html.contains("0 logs/s") && html.contains("no log of this process"), "{html}");
    }
}
