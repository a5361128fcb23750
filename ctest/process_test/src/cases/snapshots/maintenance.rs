//! Drains, probes and shard names.

use std::fs;

use crate::harness::topology::{self, Member};
use crate::shard::{Plan, Replica, Shard, Storage};

cases! {
    a_drained_leader_leads_again_after_its_restart_or_a_cancellation,
    of_two_drains_at_the_same_moment_one_succeeds,
    no_follower_is_healthy_under_a_leader_that_accepts_no_logs,
    a_rate_limit_is_named_and_the_probes_agree_with_the_status,
    files_with_more_processes_than_the_shard_are_recognised,
    two_voters_on_one_host_cause_a_warning,
    a_learner_is_ready_once_it_has_replayed,
    a_shard_on_disk_gains_a_name_and_keeps_it,
    a_shard_in_memory_gains_a_name_and_keeps_it,
    two_shards_with_one_path_get_a_control_socket_each,
}

fn passes(replica: &Replica, probe: &str) -> bool {
    replica.page(probe).is_some_and(|body| body == "ok\n")
}

fn a_drained_leader_leads_again_after_its_restart_or_a_cancellation(plan: Plan) {
    let mut shard = plan.unset(&["preferred_leader"]).knobs("pause=1").start();
    shard.wait("the preferred leader", || passes(&shard[0], "/leader"));
    shard.await_status();
    shard.tool(0, "drain -f shard.yml -P localhost", 0);
    let leader = shard.leader();
    assert!(leader != 0 && !passes(&shard[0], "/leader"));
    shard.wait("/leader", || passes(&shard[leader], "/leader"));
    let status = shard.tool(0, "status -f shard.yml --wait 60", 0);
    assert!(
        status.contains("Preferred leader: localhost.") && status.contains("localhost: drained")
    );

    // A second machine has to wait for its turn.
    let refusal = shard.tool(1, "drain -f shard.yml -P p1 --timeout 0", 3);
    assert!(refusal.contains("localhost is drained") && refusal.contains("Nothing was changed"));
    shard.tool(1, "status -f shard.yml --can-stop p2", 3);
    shard.assert_stays("the leader", || shard[0].get("leads") == 0);

    shard.tool(0, "drain -f shard.yml -P localhost --cancel", 0);
    shard.wait("the return", || passes(&shard[0], "/leader"));
    shard.tool(0, "drain -f shard.yml -P localhost", 0);
    assert_eq!(["refused", "lost"].map(|field| shard.total(field)), [0; 2]);
    shard[0].shut_down();
    shard.start(0);
    shard.wait("the return", || passes(&shard[0], "/leader"));
    shard.converge();
}

fn of_two_drains_at_the_same_moment_one_succeeds(plan: Plan) {
    let shard = plan.light().knobs("pause=1").start();
    for _ in 0..3 {
        shard.await_status();
        let arguments = |i: usize| format!("drain -f shard.yml -P {}", shard[i].name());
        let drain = |i| shard.tool_command(i, &(arguments(i) + " --timeout 2")).spawn().unwrap();
        let exits = [1, 2].map(drain).map(|mut it| it.wait().unwrap().code());
        let drained = [1, 2].map(|i| shard[i].part(|it| it.replica).drained);
        assert_ne!(drained[0], drained[1], "{exits:?}");
        let (winner, loser) = if drained[0] { (1, 2) } else { (2, 1) };
        assert_eq!(exits[loser - 1], Some(3));
        shard.tool(winner, &arguments(winner), 0);
        shard.tool(winner, &(arguments(winner) + " --cancel"), 0);
    }
}

fn a_rate_limit_is_named_and_the_probes_agree_with_the_status(plan: Plan) {
    let shard = plan.rate(60).set("link_bytes_per_s", "1MiB").start();
    shard.wait("the limit", || shard.status().verdict().contains("raft.link_bytes_per_s limits"));
    let agree = || shard.status().is_ok() == shard.up().all(|it| passes(it, "/ready"));
    let mut agreements = 0;
    shard.wait("the probes and the status to keep agreeing", || {
        agreements = if agree() { agreements + 1 } else { 0 };
        agreements == 20
    });
}

/// Writes `other.yml`, with a voter on each of these hosts.
fn write_other_file(shard: &Shard, hosts: &[&str]) {
    let address = shard[0].address();
    let first_port: u16 = address.split_once(':').unwrap().1.parse().unwrap();
    let member = |(host, i): (&&str, u16)| Member {
        name: topology::process_name(i.into()),
        host: host.to_string(),
        port: first_port + 100 * i,
    };
    let sections = topology::yaml(&hosts.iter().zip(0..).map(member).collect::<Vec<_>>(), 3);
    let text = format!("mode: {{cc: none, ab: raft}}\n{sections}");
    fs::write(shard.path("other.yml"), text).unwrap();
}

fn files_with_more_processes_than_the_shard_are_recognised(plan: Plan) {
    let shard = plan.light().start();
    write_other_file(&shard, &[topology::loopback(1).to_string().as_str(); 5]);
    let text = shard.tool(0, "status -f other.yml", 3);
    assert!(text.contains("member add p3 ") && text.contains("member add p4 "), "{text}");
    assert!(text.contains("The shard accepts logs"), "{text}");
}

fn two_voters_on_one_host_cause_a_warning(plan: Plan) {
    let shard = plan.create();
    assert!(!shard.tool(0, "config check shard.yml", 0).contains("share the host"));
    write_other_file(&shard, &["192.0.2.1", "192.0.2.2", "192.0.2.1"]);
    let text = shard.tool(0, "config check other.yml", 0);
    assert!(text.contains("the voters localhost and p2 share the host 192.0.2.1"), "{text}");
}

/// In memory, the leader's submitters wait for a member whose callbacks hang.
fn no_follower_is_healthy_under_a_leader_that_accepts_no_logs(plan: Plan) {
    let shard = plan.storage(Storage::Memory).set("slow_member_ms", "600000").start();
    let [leader, slow, other] = shard.roles();
    shard[slow].tell("hold_apply=1");
    let reason = format!("the leader, {}, accepts no logs", shard[leader].name());
    shard.wait(&reason, || shard[other].page("/health").unwrap().contains(&reason));
    shard[slow].tell("hold_apply=0");
    shard.wait("/health", || shard.up().all(|it| passes(it, "/health")));
}

fn a_learner_is_ready_once_it_has_replayed(plan: Plan) {
    // A snapshot would bring it up to date without any replay.
    let plan = plan.unset(&["log_disk_bytes", "log_memory_bytes"]);
    let mut shard = plan.replicas(4).with_learner().create();
    shard.start_new();
    shard.start_load();
    shard.wait("/ready", || shard.up().all(|it| passes(it, "/ready")));
    shard.await_commits(crate::shard::MIB);
    shard[3].kill();
    shard.start_with(3, "hold_apply=1");
    shard.wait("its leader", || shard[3].report().leader().is_some());
    shard.assert_stays("/ready", || !passes(&shard[3], "/ready"));
    shard[3].tell("hold_apply=0");
    shard.wait("/ready", || passes(&shard[3], "/ready"));
}

fn gain_a_name(plan: Plan) -> Shard {
    let mut shard = plan.knobs("pause=1").start();
    shard.set("shard_name", "orders");
    for i in shard.all() {
        shard.tool(i, &format!("drain -f shard.yml -P {}", shard[i].name()), 0);
        assert_eq!(["refused", "lost"].map(|field| shard.total(field)), [0; 2]);
        shard[i].shut_down();
        shard.start(i);
        shard.wait("/ready", || passes(&shard[i], "/ready"));
    }
    assert!(shard.tool(0, "status -f shard.yml --wait 60", 0).contains("Name: orders."));
    shard.converge();
    shard.tool(1, "backup -f shard.yml -P p1 -o backup", 0);
    shard[2].shut_down();
    shard.set("shard_name", "payments");
    let restore = "restore -f shard.yml -P localhost -r restored backup";
    assert!(shard.tool(0, restore, 1).contains("a backup of the shard orders"));
    shard.tool(0, &format!("{restore} --rename"), 0);
    shard
}

fn a_shard_on_disk_gains_a_name_and_keeps_it(plan: Plan) {
    let shard = gain_a_name(plan);
    let text = fs::read_to_string(shard.path("shard.yml")).unwrap();
    let messages = shard.failed_start(2);
    assert!(messages.contains("belongs to the shard \"orders\", but no name"), "{messages}");
    fs::write(shard.path("shard.yml"), text + "raft: {shard_name: payments}\n").unwrap();
    let messages = shard.failed_start(2);
    assert!(messages.contains("belongs to the shard \"orders\", but \"payments\""), "{messages}");
    shard.tool(2, "backup -r p2.data -o offline", 0);
    assert!(shard.tool(2, "log verify offline", 0).contains("backup of shard orders"));
}

fn a_shard_in_memory_gains_a_name_and_keeps_it(plan: Plan) {
    let mut shard = gain_a_name(plan.storage(Storage::Memory));
    shard.start(2);
    shard.await_advice(2, "another name");
    shard.assert_stay_empty(&[2]);
}

fn two_shards_with_one_path_get_a_control_socket_each(plan: Plan) {
    let plan = plan.light().knobs("pause=1").replicas(1);
    let mut shards = [plan.clone().create(), plan.elsewhere().create()];
    let path = shards[0].path("{process}.shared");
    for shard in &mut shards {
        shard.use_default_sockets();
        let text = fs::read_to_string(shard.path("shard.yml")).unwrap();
        fs::write(shard.path("shard.yml"), format!("{text}raft:\n  control_socket: {path:?}\n"))
            .unwrap();
        shard.start_new();
        shard.await_status();
    }
    assert!(shards[1][0].log().contains("another process listens there"));
    for shard in &shards {
        shard.tool(0, "snapshot -f shard.yml", 0);
        assert!(shard[0].part(|it| it.snapshot).stored.is_some());
    }
}
