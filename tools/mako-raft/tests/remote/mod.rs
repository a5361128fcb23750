//! The command on an operator's laptop. `site.rs` is the fixture, and `table.rs` runs every command.
#![cfg(feature = "tls")]

mod forward;
mod host;
mod site;
mod table;

use std::process::Command;

use harness::lines::{assert_shows, with_lines, LINES};
use harness::wait::eventually;

use crate::replicas::{outcome, said};
use site::{Forwards, Site, FOUNDERS};

#[track_caller]
fn text(mut command: Command, status: i32) -> String {
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(status), "{command:?}: {}", said(&output));
    said(&output)
}

#[test]
fn a_command_that_can_ask_no_replica_gives_the_cause_and_claims_nothing() {
    for shards in [1, 2] {
        let site = Site::new(shards, Forwards::InOptions);
        let assert_cause = |options: &str, cause: &str| {
            for line in [
                "status -f ALL",
                "status -f ALL --can-stop a",
                "transfer -f ALL --to b",
                "drain -f ALL -P b",
                "backup -f ALL -o backup",
                "member list -f 0.yml",
            ] {
                let text = text(site.command(&format!("{line} --operator ops{options}")), 1);
                assert!(text.contains(cause) && !text.contains("accepts no"), "{line}: {text}");
            }
        };
        assert_cause("", "ca.pem");
        for (shard, name) in (0..shards).flat_map(|shard| FOUNDERS.map(|name| (shard, name))) {
            site.forward(shard, name).set_broken(true);
        }
        assert_cause(" --certs keys", ":8000: ");
        for shard in 0..shards {
            site.age_certificate(shard, "operator-ops", 366);
            site.hand_out(shard, "ops");
        }
        assert_cause(" --certs keys", "operator-ops.pem expired on ");
    }
}

#[test]
fn an_operator_is_warned_once_of_a_certificate_that_expires_tomorrow() {
    let site = Site::running(1, Forwards::InFiles);
    let lines = ["status -f ALL --wait 60", "snapshot -f ALL", "member list -f ALL"];
    let warnings = |part| lines.map(|line| text(site.operate(line), 0).matches(part).count());
    assert_eq!(warnings("warning"), [0; 3]);
    site.age_certificate(0, "operator-ops", 364);
    site.hand_out(0, "ops");
    assert_eq!(warnings("warning: your certificate in keys/operator-ops.pem expires on "), [1; 3]);
}

#[test]
fn a_cluster_shows_the_warnings_of_its_shards() {
    let site = Site::running(2, Forwards::InOptions);
    site.expect("drain -f 1.yml -P c --timeout 60", 0, &[]);
    site.age_certificate(1, "b", 364);
    let warnings = ["c: drained;", "b: the certificate in"];
    eventually(|| outcome(&mut site.operate("status -f 1.yml"), 0, &warnings));
    let [shard, cluster] =
        ["1.yml", "ALL"].map(|it| text(site.operate(&format!("status -f {it} --wait 60")), 0));
    for warning in warnings {
        let line = shard.lines().find(|line| line.starts_with(warning)).unwrap();
        assert_shows(&cluster, &[&format!("Shard 1: {line}\n")]);
    }
}

#[test]
fn an_operator_who_is_not_listed_is_refused_and_logged() {
    with_lines(|| {
        let site = Site::running(1, Forwards::InOptions);
        site.hand_out(0, "former");
        for (line, path) in [
            ("member remove c", "/member"),
            ("init", "/init"),
            ("drain -P c", "/drain/request"),
            ("transfer --to c", "/preferred-leader"),
            ("check", "/check"),
        ] {
            let text =
                text(site.command(&format!("{line} -f ALL --operator former --certs keys")), 1);
            assert!(text.contains("raft.tls.operators") && !text.contains("unknown"), "{text}");
            let logged = LINES.wait(log::Level::Warn, &format!("refused the command \"{path}"), 1);
            assert!(logged.len() == 1 && logged[0].contains("operator:former"), "{logged:?}");
        }
        site.expect("status -f ALL --wait 60", 0, &["Failure tolerance: 1"]);
    });
}

#[test]
fn a_drain_passes_over_a_replica_that_is_down_but_not_over_a_broken_forward() {
    let mut site = Site::running(2, Forwards::InOptions);
    site.expect("transfer -f ALL --to a", 0, &[]);
    site.await_health();
    for name in ["a", "c"] {
        site.forward(1, name).set_broken(true);
        site.expect(&format!("drain -f ALL -P {name}"), 1, &["Shard 1: Cannot send commands to"]);
        let note = if name == "a" { "tolerance is unknown" } else { "c: the leader hears it" };
        site.expect("status -f ALL", 3, &[&format!("Shard 1: {name} was not reached: "), note]);
        site.forward(1, name).set_broken(false);
    }
    site.stop(1, "c");
    let parts = ["No drain is needed for c in 1 of 2 shards", "Drained c in 1 of 2 shards"];
    eventually(|| outcome(&mut site.operate("drain -f ALL -P c --timeout 20"), 0, &parts));
    site.expect("drain -f ALL -P c --cancel", 0, &[]);
    site.expect("drain -f ALL -P b --timeout 0", 3, &["Shard 1: Do not stop b"]);
}

#[test]
fn timeouts_grow_with_the_distance() {
    let site = Site::running(1, Forwards::InOptions);
    for name in FOUNDERS {
        site.forward(0, name).set_delay_ms(1_200);
    }
    site.expect("status -f ALL --can-stop c --wait 0", 0, &["c can be stopped"]);
}

#[test]
fn the_addresses_lead_to_a_shard_of_which_the_files_list_no_member() {
    let site = Site::running(1, Forwards::InOptions);
    site.write_files("laptop", &["d"]);
    site.await_health();
    site.expect("snapshot -f ALL -P b", 0, &["b has stored"]);
    site.expect("transfer -f ALL --to c", 0, &[]);
}

#[test]
fn a_former_machine_at_the_address_in_the_files_does_not_pass_for_the_member() {
    let mut site = Site::running(1, Forwards::InFiles);
    site.stop(0, "c");
    site.expect(&format!("member update -f ALL c {}", site.peer_address(0, "d")), 0, &[]);
    // Without its peers, the former machine cannot learn of the move.
    site.start_isolated(0, "c");
    site.expect("status -f ALL", 3, &["not reached", "this is its former machine"]);
    site.expect("force-new-cluster -f ALL -P c --yes", 1, &["this is its former machine"]);
}

#[test]
fn a_mistake_in_an_address_is_named() {
    let site = Site::new(2, Forwards::InOptions);
    for (line, status, part) in [
        ("status -f ALL --address 0/a", 2, "expected PROCESS=HOST:PORT"),
        ("status -f ALL --address a=SPARE", 2, "expected SHARD/a="),
        ("status -f ALL --address 2/a=SPARE", 2, "a shard from 0 to 1"),
        ("--address 0/a=SPARE status -f ALL", 2, "the same side"),
        ("status -f ALL --address 1/x=SPARE", 1, "shard 1: --address names \"x\""),
    ] {
        site.expect(&line.replace("SPARE", &site.peer_address(0, "d")), status, &[part]);
    }
}
