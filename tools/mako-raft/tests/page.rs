//! The status page and the metrics of real shards in trouble. Needs chromedriver and Chromium.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use harness::SOON;

use serde_json::{json, Value};

use crate::replicas::{self, Shard};

const DASHBOARD: &str = include_str!("../../grafana/mako-raft.json");
const ALERTS: &str = include_str!("../../prometheus/alerts.yml");
const SCRAPE_INTERVAL: Duration = Duration::from_millis(20);

/// Chromium without a window, driven over WebDriver.
struct Browser {
    driver: Child,
    port: u16,
    session: String,
}

impl Browser {
    fn open(profile: &str) -> Self {
        let mut driver = Command::new("chromedriver")
            .arg("--port=0")
            .stdout(Stdio::piped())
            .spawn()
            .expect("chromedriver: install the packages chromium and chromium-driver");
        let lines = BufReader::new(driver.stdout.take().unwrap()).lines().map_while(Result::ok);
        let port = lines.filter_map(|line| {
            let port = line.split_once("successfully on port ")?.1;
            port.trim_end_matches('.').parse().ok()
        });
        let port = { port }.next().expect("it says where it listens");
        let mut browser = Self { driver, port, session: String::new() };
        let mut arguments = vec![
            "--headless=new".to_owned(),
            "--disable-gpu".to_owned(),
            "--disable-quic".to_owned(),
            "--no-first-run".to_owned(),
            "--disable-background-networking".to_owned(),
            "--disable-component-update".to_owned(),
            "--disable-sync".to_owned(),
            format!("--user-data-dir={profile}"),
        ];
        if rustix::process::geteuid().is_root() {
            // It won't start otherwise.
            arguments.push("--no-sandbox".to_owned());
        }
        let wish = json!({ "goog:chromeOptions": { "args": arguments } });
        let session =
            browser.ask("POST", "/session", &json!({ "capabilities": { "alwaysMatch": wish } }));
        browser.session = session["sessionId"].as_str().expect("a session").to_owned();
        let script = SOON.as_millis() as u64;
        browser.tell("/timeouts", &json!({ "script": script }));
        browser
    }

    fn ask(&self, method: &str, path: &str, body: &Value) -> Value {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        let body = body.to_string();
        let length = body.len();
        write!(
            stream,
            "{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
             Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
        )
        .unwrap();
        stream.set_read_timeout(Some(2 * SOON)).unwrap();
        // It does not end the connection when it has answered.
        let (mut stream, mut length) = (BufReader::new(stream), 0);
        for line in stream.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty())
        {
            let line = line.to_ascii_lowercase();
            length = line
                .strip_prefix("content-length:")
                .map_or(length, |it| it.trim().parse().unwrap());
        }
        let mut body = vec![0; length];
        stream.read_exact(&mut body).unwrap();
        let answer: Value = serde_json::from_slice(&body).expect("JSON");
        assert!(answer["value"]["error"].is_null(), "{path}: {answer}");
        answer["value"].clone()
    }

    fn tell(&self, path: &str, body: &Value) -> Value {
        self.ask("POST", &format!("/session/{}{path}", self.session), body)
    }

    /// Waits until this is true in the page, which has to change by itself.
    fn await_true(&self, condition: &str) {
        let script = format!(
            "const done = arguments[arguments.length - 1];
             const look = () => {{ if ({condition}) done(true); }};
             new MutationObserver(look).observe(document.body,
               {{ subtree: true, childList: true, characterData: true, attributes: true }});
             look();"
        );
        self.tell("/execute/async", &json!({ "script": script, "args": [] }));
    }

    fn get(&self, expression: &str) -> Value {
        let script = format!("return {expression}");
        self.tell("/execute/sync", &json!({ "script": script, "args": [] }))
    }

    fn await_text(&self, selector: &str, text: &str) {
        self.await_true(&format!(
            "document.querySelector('{selector}')?.textContent.includes('{text}')"
        ));
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        if !self.session.is_empty() {
            self.ask("DELETE", &format!("/session/{}", self.session), &json!({}));
        }
        self.driver.kill().expect("it runs to the end");
        self.driver.wait().unwrap();
    }
}

#[test]
fn the_page_follows_the_shard_while_its_leader_is_killed() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    let [first, second, third] = shard.create();
    shard.until(0, &["status"], &[]);
    let profile = shard.place.path().join("browser").display().to_string();
    let browser = Browser::open(&profile);
    browser.tell("/window/rect", &json!({ "width": 500, "height": 900 }));
    browser.tell("/url", &json!({ "url": shard.page("p1") }));
    browser.await_text("#verdict.healthy", "accepts logs");
    assert_eq!(browser.get("document.title"), "p1");
    let row = |name: &str, role: &str| {
        format!(
            "[...document.querySelectorAll('#processes tr')].some(row => \
             row.cells[0].textContent.startsWith('{name}') && row.cells[1].textContent.startsWith('{role}'))"
        )
    };
    assert_eq!(browser.get(&row("localhost", "leader")), true);
    let fits = "document.scrollingElement.scrollWidth <= innerWidth";
    assert_eq!(browser.get(fits), true, "a phone shows it without scrolling sideways");
    browser.await_text("#rate .times", "1 min ago");
    browser.await_text("#rate .values", "/s");
    if let Some(folder) = std::env::var_os("MAKO_RAFT_TEST_PICTURES") {
        let picture =
            browser.ask("GET", &format!("/session/{}/screenshot", browser.session), &json!({}));
        let path = std::path::Path::new(&folder).join("page.png.base64");
        std::fs::write(path, picture.as_str().unwrap()).unwrap();
    }

    drop(first);
    browser.await_true(&format!("{} || {}", row("p1", "leader"), row("p2", "leader")));
    browser.await_text("#verdict.degraded", "localhost is not connected");
    let cells = "[...document.querySelectorAll('#processes tr')[1].cells].map(c => c.textContent)";
    assert_eq!(browser.get(cells), json!(["localhost", "not connected", "unknown", "–", "–"]));

    drop(third);
    browser.await_text("#verdict.unavailable", "no leader");
    assert_eq!(browser.get("document.title"), "p1: unavailable");
    // The estimate needs ten seconds of history, most of which have passed by now.
    metrics_with(&shard, "p1", &["mako_raft_disk_left_seconds "]);

    drop(second);
    browser.await_text("#stale:not([hidden])", "No answer since ");
    browser.await_text("#verdict strong", "unknown");
}

/// Scrapes `process` until each of `samples` is the beginning of a line.
fn metrics_with(shard: &Shard, process: &str, samples: &[&str]) -> String {
    metrics_without(shard, process, samples, &[])
}

/// The same, until none of `absent` is the beginning of a line either.
fn metrics_without(shard: &Shard, process: &str, samples: &[&str], absent: &[&str]) -> String {
    let page = shard.page(process);
    let address = page.trim_start_matches("http://").trim_end_matches('/');
    let deadline = Instant::now() + SOON;
    loop {
        let mut metrics = String::new();
        let scraped = TcpStream::connect(address).and_then(|mut stream| {
            stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: replica\r\n\r\n")?;
            stream.read_to_string(&mut metrics)
        });
        let has = |sample: &&str| metrics.contains(&format!("\n{sample}"));
        if samples.iter().all(has) && !absent.iter().any(has) {
            return metrics;
        }
        assert!(
            Instant::now() < deadline,
            "no {samples:?} without {absent:?} in {scraped:?}\n{metrics}"
        );
        std::thread::sleep(SCRAPE_INTERVAL);
    }
}

fn assert_has_all_that_is_queried(metrics: &str) {
    // The test above covers the first, ctest/snapshots those of TLS and clusters, and the unit tests in
    // src/shard/status the rest.
    let conditional = [
        "mako_raft_disk_left_seconds",
        "mako_raft_tls_certificate_expiry_timestamp_seconds",
        "mako_raft_tls_certificate_warning_timestamp_seconds",
        "mako_raft_tls_reload_failed",
        "mako_raft_commit_stall_cause",
        "mako_raft_databases_differ",
        "mako_raft_voter_shortfall",
        "mako_raft_voter_in_memory",
        "mako_raft_link_missing",
        "mako_raft_watermark",
        "mako_raft_watermark_wait_seconds",
        "mako_raft_timestamp_limit",
        "mako_raft_cluster_waits_for_shard",
        "mako_raft_cluster_halted",
        "mako_raft_cluster_calls_failing",
        "mako_raft_last_backup_age_seconds",
        "mako_raft_snapshot_age_seconds",
        "mako_raft_snapshot_last_duration_seconds",
        "mako_raft_snapshot_progress_bytes",
        "mako_raft_snapshot_size_bytes",
    ];
    let exported: Vec<&str> =
        metrics.lines().filter_map(|line| line.split([' ', '{']).next()).collect();
    let queries = [DASHBOARD, ALERTS].concat();
    let words = queries.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    // The command prints the metrics of an archive, and its own tests check those.
    let is_of_replica = |it: &&str| it.starts_with("mako_raft_") && !it.contains("_archive_");
    for name in words.filter(is_of_replica) {
        assert!(exported.contains(&name) || conditional.contains(&name), "no metric {name}");
    }
}

#[test]
fn the_metrics_cover_the_alerts_and_the_dashboard_and_show_a_split() {
    replicas::be_one_if_told();
    let shard = Shard::with_snapshots();
    let [first, second, third] = shard.create();
    shard.until(0, &["status"], &[]);
    let healthy = [
        "mako_raft_is_leader 1",
        "mako_raft_foreign_peers 0",
        "mako_raft_lineage_generation 1",
        "mako_raft_peer_connected{to=\"p2\"} 1",
        "mako_raft_disk_left_bytes ",
        "mako_raft_failure_tolerance 1",
        "mako_raft_voter_counts{process=\"p2\"} 1",
        "mako_raft_recoverable 1",
    ];
    assert_has_all_that_is_queried(&metrics_with(&shard, "localhost", &healthy));
    drop(third);
    let shortfall = "mako_raft_voter_shortfall{process=\"p2\",reason=\"not_connected\"} 1";
    metrics_with(&shard, "localhost", &[shortfall, "mako_raft_failure_tolerance 0"]);

    let force = |process| {
        metrics_with(&shard, process, &["mako_raft_peer_connected{to=\"localhost\"} 0"]);
        shard.until(0, &["force-new-cluster", "-P", process, "--yes"], &[]);
        // A lineage that is stopped before it has served yields to the other one, with no split.
        let submitted = "mako_raft_submitted_logs_total{partition=\"0\"} ";
        let leads = ["mako_raft_lineage_generation 2", "mako_raft_is_leader 1", submitted];
        metrics_without(&shard, process, &leads, &[&format!("{submitted}0")]);
    };
    drop(first);
    force("p1");
    drop(second);
    let _third = shard.start("p2");
    force("p2");
    let _second = shard.start("p1");
    let lineages = ["p1", "p2"].map(|process| {
        let split = ["mako_raft_foreign_peers 1", "mako_raft_is_leader 1"];
        let metrics = metrics_with(&shard, process, &split);
        metrics.lines().find(|line| line.starts_with("mako_raft_lineage_info")).unwrap().to_owned()
    });
    assert_ne!(lineages[0], lineages[1]);
}

#[test]
fn every_query_of_the_dashboard_obeys_the_shard_selector() {
    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    for panel in dashboard["panels"].as_array().unwrap() {
        for target in panel["targets"].as_array().unwrap() {
            let query = target["expr"].as_str().unwrap();
            let selectors = query.matches("{shard=~\"$shard\"}").count();
            assert_eq!(selectors, query.matches("mako_raft_").count(), "{query}");
        }
    }
}
