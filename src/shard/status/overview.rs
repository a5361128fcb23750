//! The status page. It is complete without JavaScript; its script only keeps it up to date.

mod chart;

use std::fmt::{Display, Write as _};
use std::time::Duration;

use crate::config::topology::Process;
use crate::config::Configuration;
use crate::shard::report::{Completeness, Health, Peer, Replica, Report, Word};

use super::assessment::tolerance_sentence;
use super::history::{History, Pace};
use super::page::{Page, HTML};
use super::sample::DiskSample;
use super::snapshot::{self, human_age, human_size};
use chart::{chart, Point};

/// Has the placeholders `{title}` and `{main}`, in this order.
const TEMPLATE: &str = include_str!("overview/page.html");
/// The contents of a cell whose value this replica does not know.
const UNKNOWN: &str = "–";

pub(super) fn page(
    report: &Report,
    disk: Option<&DiskSample>,
    configuration: &Configuration,
    history: &History,
) -> Page {
    let name = escaped(&report.process);
    let title = match &report.health {
        Word::Known(Health::Healthy) => name.clone(),
        health => format!("{name}: {health}"),
    };
    let snapshots = snapshot::html::details(report);
    // Empty sections are written too, because the page's script only replaces existing ones.
    let main = [
        format!("<h1 id=\"name\">{name}</h1>"),
        identity(report),
        verdict(report),
        processes(report, configuration),
        charts(&history.paces()),
        format!("<section id=\"snapshots\">{}</section>", snapshots.unwrap_or_default()),
        format!("<section id=\"disk\">{}</section>", disk.map(disk_usage).unwrap_or_default()),
        partitions(report),
    ];
    let (head, rest) = TEMPLATE.split_once("{title}").unwrap_or_default();
    let (middle, tail) = rest.split_once("{main}").unwrap_or_default();
    Page { status: 200, kind: HTML, body: [head, &title, middle, &main.concat(), tail].concat() }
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

fn identity(report: &Report) -> String {
    let lineage = report
        .lineage()
        .map(|it| format!(" · lineage {}, generation {}", escaped(&it.id), it.generation));
    format!(
        "<p id=\"identity\" class=\"note\">mako-raft {} · shard {}{}</p>",
        report.version,
        report.shard,
        lineage.unwrap_or_default()
    )
}

fn verdict(report: &Report) -> String {
    let mut text = match report.reason.as_deref().map(escaped) {
        None => format!("The shard accepts logs.{}", leader(report)),
        Some(reason) if report.live => format!("The shard accepts no logs: {reason}."),
        Some(reason) => format!("This replica is out of service: {reason}."),
    };
    if let Some(assessment) = &report.assessment {
        let _ = write!(text, "<br>{}", tolerance_sentence(assessment.failure_tolerance));
    }
    let item = |problem: &String| format!("<li>{}</li>", escaped(problem));
    let problems: String = report.problems.iter().map(item).collect();
    format!(
        "<div id=\"verdict\" role=\"status\" class=\"{level}\"><strong>{level}</strong>\
         <p>{text}</p><ul>{problems}</ul></div>",
        level = report.health
    )
}

fn leader(report: &Report) -> String {
    report.leader().map_or_else(String::new, |leader| format!(" {} leads.", escaped(leader)))
}

fn processes(report: &Report, configuration: &Configuration) -> String {
    let processes = configuration.topology.processes.iter();
    let rows: String = processes.map(|it| process_row(report, configuration, it)).collect();
    let hint = match report.is_leader() {
        true => "Behind: committed entries that the process has not delivered to its host.",
        false => "Only the leader's page shows how far the other processes are behind.",
    };
    format!(
        "<section id=\"processes\"><h2>Processes</h2><div class=\"wide\"><table>\
         <tr><th>process</th><th>role</th><th>database</th><th class=\"number\">behind</th>\
         <th class=\"number\">round trip</th></tr>{rows}</table></div>\
         <p class=\"note\">{hint}</p></section>"
    )
}

fn process_row(report: &Report, configuration: &Configuration, process: &Process) -> String {
    let is_this = process.id == configuration.topology.me;
    let (replica, peer) = (report.replica.as_ref(), report.peer(&process.name));
    let (role, delivered, database) = match (replica, peer) {
        (Some(replica), _) if is_this => {
            (replica.role.to_string(), Some(replica.delivered_index), &report.database)
        }
        (Some(replica), Some(peer)) => {
            (role_of(peer, replica).to_owned(), peer.delivered_index, &peer.database)
        }
        _ => ("unknown".to_owned(), None, &Word::Absent),
    };
    let behind = replica
        .zip(delivered)
        .map(|(replica, delivered)| grouped(replica.commit_index.saturating_sub(delivered)));
    let round_trip = peer
        .and_then(|peer| peer.link.as_ref())
        .filter(|link| link.round_trip_seconds > 0.0)
        .map(|link| short(Duration::from_secs_f64(link.round_trip_seconds)));
    let mark = |is_bad: bool| if is_bad { " class=\"bad\"" } else { "" };
    format!(
        "<tr><td>{}</td><td{}>{role}</td><td{}>{}</td><td class=\"number\">{}</td>\
         <td class=\"number\">{}</td></tr>",
        named(configuration, process, is_this),
        mark(peer.is_some_and(|peer| !peer.connected)),
        mark(*database == Completeness::Missing),
        database,
        behind.as_deref().unwrap_or(UNKNOWN),
        round_trip.as_deref().unwrap_or(UNKNOWN),
    )
}

/// With a link to its own page, where it has one.
fn named(configuration: &Configuration, process: &Process, is_this: bool) -> String {
    let name = escaped(&process.name);
    match configuration.status_port_of(process) {
        _ if is_this => format!("<strong>{name}</strong> (this)"),
        Some(port) if configuration.settings.status_listen.is_none() => {
            let place = escaped(&process.host_address().with_port(port));
            format!("<a href=\"//{place}/\">{name}</a>")
        }
        _ => name,
    }
}

fn role_of(peer: &Peer, status: &Replica) -> &'static str {
    let is = |processes: &[String]| processes.contains(&peer.process);
    match peer.database.known() {
        _ if !peer.connected => "not connected",
        _ if status.lineage.is_none() => "connected",
        _ if status.leader.as_ref() == Some(&peer.process) => "leader",
        Some(Completeness::Missing) if is(&status.voters) => "witness",
        _ if is(&status.voters) && status.leader.is_none() => "voter",
        _ if is(&status.voters) => "follower",
        _ if is(&status.learners) => "learner",
        _ => "not a member",
    }
}

fn disk_usage(disk: &DiskSample) -> String {
    let free = disk.left.bytes.map_or(UNKNOWN.to_owned(), human_size);
    let lasts = disk.left.seconds.map(human_age);
    let lasts = lasts.map(|time| format!(", enough for {time} at the shard's write rate"));
    format!(
        "<h2>Disk</h2><dl><dt>Raft log</dt><dd>{}</dd><dt>free space</dt><dd>{free}{}</dd></dl>",
        human_size(disk.log_bytes),
        lasts.unwrap_or_default()
    )
}

fn charts(paces: &[Pace]) -> String {
    let points = |value: fn(&Pace) -> Option<f64>| -> Vec<Point> {
        paces.iter().map(|pace| (pace.ago, value(pace))).collect()
    };
    let now = paces.last();
    let (logs, bytes) = now.map_or((0.0, 0.0), |pace| (pace.logs_per_s, pace.bytes_per_s));
    let rate = format!("{} logs/s, {}/s", grouped(logs.round() as u64), human_size(bytes as u64));
    let rates = chart(
        "Logs delivered per second",
        &[("first", points(|pace| Some(pace.logs_per_s)))],
        |logs| format!("{}/s", grouped(logs.round() as u64)),
    );
    let latency = match now.and_then(|pace| Some((pace.median?, pace.percentile_99?))) {
        Some((median, most)) => format!(
            "<span class=\"first-name\">median {}</span>, \
             <span class=\"second-name\">99th percentile {}</span>",
            short(median),
            short(most)
        ),
        None => "No log submitted by this process was delivered in the last seconds.".to_owned(),
    };
    let latencies = chart(
        "Time from the acceptance of a log to its callback",
        &[
            ("second", points(|pace| Some(pace.percentile_99?.as_micros() as f64))),
            ("first", points(|pace| Some(pace.median?.as_micros() as f64))),
        ],
        |micros| short(Duration::from_micros(micros as u64)),
    );
    format!(
        "<section id=\"rate\"><h2>Logs delivered to this host</h2><p>{rate}</p>{rates}</section>\
         <section id=\"latency\"><h2>Latency from acceptance to callback</h2><p>{latency}</p>\
         {latencies}</section>"
    )
}

fn partitions(report: &Report) -> String {
    let mut rows = String::new();
    for counters in &report.partitions {
        let numbers = [
            counters.submitted,
            counters.delivered_slot,
            counters.committed_slot.saturating_sub(counters.delivered_slot),
            counters.outstanding,
            counters.refused,
            counters.lost,
            counters.waiting_submitters as u64,
        ];
        let _ = write!(rows, "<tr><td>{}</td>", counters.partition);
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
    fn charts_of_a_process_that_has_just_started_are_empty_and_say_so() {
        let html = charts(&[]);
        assert!(html.contains("0 logs/s") && html.contains("No log submitted"), "{html}");
    }
}
