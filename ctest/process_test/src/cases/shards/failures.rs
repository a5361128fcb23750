//! A cluster under failures and planned changes.

use std::fs;

use mako_raft::shard::report::{ClusterState, VoterProblem};

use crate::shard::{Plan, Storage};
use crate::shards::{self, Shards};

cases! {
    three_shards_survive_a_frozen_leader_and_a_second_failure_without_a_reload,
    a_transfer_a_snapshot_a_check_and_a_shutdown_drop_nothing,
    a_shard_without_a_majority_stops_the_cluster_and_is_named,
    a_cluster_halts_after_a_loss_until_that_is_accepted,
    a_cluster_with_tls_follows_a_member_that_no_file_lists,
    a_new_ca_that_the_other_shard_lacks_is_reported_before_any_restart,
}

fn three_shards_survive_a_frozen_leader_and_a_second_failure_without_a_reload(plan: Plan) {
    let plan = shards::plan(plan).storage(Storage::Memory).set("log_memory_bytes", "64MiB");
    let mut shards = Shards::start(&plan, 3);
    let (region, epoch) = (shards.await_region(), shards.epoch());
    shards[0][region].set_frozen(true);
    shards.wait_for("a seal", || {
        shards.reports(1).find(|it| it.state != ClusterState::Running || it.epoch > epoch)
    });
    shards[1][region].kill();
    shards.await_service(epoch);
    shards[0][region].set_frozen(false);
    shards[0].wait("the undo", || shards[0][region].get("undos") > 0);
    assert_eq!(shards.total("loads"), 0);
    shards.start_all();
    shards.audit();
}

fn a_transfer_a_snapshot_a_check_and_a_shutdown_drop_nothing(plan: Plan) {
    let mut shards = Shards::start(&shards::plan(plan), 2);
    let (to, epoch) = ((shards.await_region() + 1) % 3, shards.epoch());
    shards.tool(&format!("transfer -f cluster.yml --to {}", shards[0][to].name()), 0);
    assert_eq!((shards.await_region(), shards.epoch()), (to, epoch + 1));

    shards[1].tool(to, &format!("snapshot -f shard.yml -P {}", shards[1][to].name()), 0);
    shards.tool("check -f cluster.yml", 0);
    assert_eq!(shards.epoch(), epoch + 1, "a save or a check has ended the epoch");

    shards[1][to].shut_down();
    shards.await_service(epoch + 1);
    assert_eq!(["dropped", "undone", "loads"].map(|field| shards.total(field)), [0; 3]);
    shards.start_all();
    shards.audit();

    shards.iter_mut().for_each(|shard| shard.start_load());
    let epoch = shards.epoch();
    shards.iter_mut().for_each(|shard| shard.restart_all());
    shards.await_service(epoch);
    shards.audit();
}

fn a_shard_without_a_majority_stops_the_cluster_and_is_named(plan: Plan) {
    let mut shards = Shards::start(&shards::plan(plan), 2);
    let region = shards.await_region();
    shards.tool("status -f cluster.yml --can-stop p2", 0);
    shards[1][(region + 1) % 3].kill();
    shards.wait_for("a degraded status", || {
        (shards.try_tool("status -f cluster.yml").status.code() == Some(3)).then_some(())
    });
    shards.tool(&format!("status -f cluster.yml --can-stop {}", shards[0][region].name()), 3);
    shards[1][region].kill();
    let sentence = "The cluster waits for shard 1, which has no leader";
    shards[0].await_log(region, sentence);
    let report = shards.wait_for("the leader to await its undo", || {
        let report = shards[0][region].report();
        let voters = &report.assessment.as_ref()?.voters;
        voters.iter().any(|it| it.reason == VoterProblem::Undoing).then_some(report)
    });
    let status = shards[0].tool(0, "status -f shard.yml", 1);
    for text in [status, report.problems.join("\n")] {
        assert!(text.contains(sentence) && text.contains("Leave it running"), "{text}");
        let blames = ["callbacks", "restart", "partition", "recovery.md"];
        assert!(!blames.iter().any(|it| text.contains(it)), "{text}");
    }
    let status = shards.tool("status -f cluster.yml", 1);
    assert!(status.contains("shard 1\n"), "{status}");
    for start in ["", "The shard accepts no logs"] {
        let position = |shard| status.find(&format!("Shard {shard}: {start}")).expect(&status);
        assert!(position(1) < position(0), "{status}");
    }
    let metrics = shards[0][region].page("/metrics").unwrap();
    assert!(metrics.contains("mako_raft_cluster_waits_for_shard 1\n"), "{metrics}");
    let fails = |probe| shards[0].up().all(|it| it.page(probe).unwrap() != "ok\n");
    shards[0].wait("the probes to fail", || fails("/health") && fails("/leader"));
    shards.start_all();
    shards.audit();
}

fn a_cluster_halts_after_a_loss_until_that_is_accepted(plan: Plan) {
    let mut shards = Shards::start(&shards::plan(plan), 2);
    assert!(shards.tool("accept-loss -f cluster.yml --yes", 1).contains("not halted"));
    let epoch = shards.epoch();
    shards[1].restart_all_without_disks(&[0, 1, 2]);
    shards[1].init();
    for number in 0..2 {
        let is_halted = || shards.reports(number).find(|it| it.state == ClusterState::Halted);
        let problem = shards.wait_for("the halt", is_halted).problem.unwrap();
        assert!(problem.contains("shard 1 has lost committed entries"), "{problem}");
    }
    let status = shards.tool("status -f cluster.yml", 1);
    assert!(status.contains("halted") && !status.contains("restart it"), "{status}");
    let mut pages = shards[0].up().filter_map(|it| it.page("/metrics"));
    assert!(pages.any(|it| it.contains("mako_raft_cluster_halted 1\n")));
    drop(pages);
    assert!(shards.tool("accept-loss -f cluster.yml", 3).contains("Nothing has been changed"));
    shards.wait_for("the acceptance", || {
        // It is refused until the new shard has finished its load.
        shards.try_tool("accept-loss -f cluster.yml --yes").status.success().then_some(())
    });
    shards.await_service(epoch);
    shards.await_status();
    shards.await_region();
    shards.settle();
    shards.tool("check -f cluster.yml", 0);
}

fn a_cluster_with_tls_follows_a_member_that_no_file_lists(plan: Plan) {
    let plan = shards::plan(plan).tls().set("tls_cluster_ca", "others.pem");
    let mut shards = Shards::create(&plan, 2);
    for (number, shard) in shards.iter().enumerate() {
        shard.tool(0, "certs -f shard.yml --out tls", 0);
        if number == 0 {
            let mut check = shard.tool_command(0, "config check shard.yml");
            plan.configure(&mut check);
            let output = check.output().unwrap();
            assert!(String::from_utf8_lossy(&output.stderr).contains("others.pem"), "{output:?}");
        }
        fs::copy(shard.path("tls/ca.pem"), shards[1 - number].path("others.pem")).unwrap();
    }
    shards.start_all();

    let (new, address) = shards[1].add_replica("p3");
    shards[1].tool(0, &format!("member add -f shard.yml p3 {address} -o shard.yml"), 0);
    shards[1].tool(0, "certs -f shard.yml --out tls", 0);
    shards[1].start(new);
    shards.await_status();
    for name in ["localhost", "p1", "p2"] {
        let new = shards[1].all().end - 1;
        shards[1].tool(new, &format!("member remove -f shard.yml {name} -o shard.yml"), 0);
        shards[1].drop_replica(0);
    }
    // Shard 0 has not been restarted, and no region can take both leaders.
    shards.await_status();
    shards.await_service(shards.epoch() - 1);
    assert_eq!(shards.settle(), shards.money());
}

fn a_new_ca_that_the_other_shard_lacks_is_reported_before_any_restart(plan: Plan) {
    let plan = shards::plan(plan).tls().set("tls_cluster_ca", "others.pem");
    let mut shards = Shards::create(&plan, 2);
    for (number, shard) in shards.iter().enumerate() {
        shard.tool(0, "certs -f shard.yml --out tls", 0);
        fs::copy(shard.path("tls/ca.pem"), shards[1 - number].path("others.pem")).unwrap();
    }
    shards.start_all();

    let (shard, epoch) = (&shards[1], shards.epoch());
    let read = |name| fs::read_to_string(shard.path(name)).unwrap();
    shard.tool(0, "certs -f shard.yml --out new", 0);
    let both = read("tls/ca.pem") + &read("new/ca.pem");
    fs::write(shard.path("new/ca.pem"), &both).unwrap();
    fs::write(shard.path("tls/ca.pem"), &both).unwrap();
    shard.all().for_each(|i| shard.await_log(i, "loaded new TLS files"));
    fs::rename(shard.path("tls"), shard.path("old")).unwrap();
    fs::rename(shard.path("new"), shard.path("tls")).unwrap();
    shards.wait_for("the refusal", || {
        let output = shards.try_tool("status -f cluster.yml --can-stop p1");
        String::from_utf8_lossy(&output.stderr).contains("raft.tls.cluster_ca").then_some(())
    });
    shards.tool("status -f cluster.yml", 3);
    assert_eq!(shards.epoch(), epoch, "the old connections have not kept serving");

    fs::write(shards[0].path("others.pem"), both).unwrap();
    shards.await_status();
    let region = shards.await_region();
    shards.tool(&format!("drain -f cluster.yml -P {}", shards[0][region].name()), 0);
    shards.iter_mut().for_each(|shard| shard[region].shut_down());
    shards.start_all();
    shards.audit();
}
