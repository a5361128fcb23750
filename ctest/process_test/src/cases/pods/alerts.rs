//! The example rules for Alertmanager, in a real Alertmanager.

use std::env;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use serde_json::{json, Value};

use crate::harness::sandbox::{run_tool, Sandbox};
use crate::harness::{skip, wait, Launcher, Scratch};
use crate::pods::client::request;
use crate::pods::TIMEOUT;

cases! {
    the_alerts_of_a_dead_machine_are_grouped,
}

const RULES: &str = include_str!("../../../../../tools/prometheus/alertmanager.yml");
const API: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 9093);

/// What `alerts.yml` fires if machine a of ten shards dies, and the replica of shard 0 on machine b.
fn alerts() -> Vec<Value> {
    let down = (0..10).map(|shard| (shard, "a")).chain([(0, "b")]);
    let of_replica = |(shard, machine): (u8, &str)| {
        let shard = shard.to_string();
        [
            json!({"alertname": "MakoRaftReplicaDown", "shard": shard, "machine": machine}),
            json!({"alertname": "MakoRaftPeerUnreachable", "shard": shard, "to": machine}),
        ]
    };
    let of_shard = |shard: u8| {
        let name = if shard == 0 { "MakoRaftNoLeader" } else { "MakoRaftNoFailureTolerance" };
        json!({"alertname": name, "shard": shard.to_string()})
    };
    let labels = down.flat_map(of_replica).chain((0..10).map(of_shard));
    labels.map(|labels| json!({ "labels": labels })).collect()
}

/// Debian's build reads its templates from a fixed place in `/usr/share`. `scripts/test.sh` only
/// unpacks the package, so they are mounted there within the sandbox.
fn mount_unpacked_templates(_: Sandbox) {
    const TEMPLATES: &str = "prometheus/alertmanager";
    if Path::new("/usr/share").join(TEMPLATES).exists() {
        return;
    }
    let path = env::var_os("PATH").unwrap_or_default();
    let mut candidates = env::split_paths(&path).map(|programs| programs.join("../share"));
    if let Some(share) = candidates.find(|share| share.join(TEMPLATES).exists()) {
        run_tool(Command::new("mount").arg("--bind").arg(share).arg("/usr/share")).unwrap();
    }
}

fn the_alerts_of_a_dead_machine_are_grouped() {
    let is_installed = |program: &&str| run_tool(Command::new(program).arg("--version")).is_ok();
    let Some(program) = ["prometheus-alertmanager", "alertmanager"].into_iter().find(is_installed)
    else {
        skip("Alertmanager is not installed")
    };
    mount_unpacked_templates(Sandbox::enter().unwrap_or_else(|reason| skip(&reason)));
    let directory = Scratch::create();
    directory.write("alertmanager.yml", RULES);
    let mut server = Launcher::new("alertmanager", &directory);
    let options =
        ["--config.file=alertmanager.yml", "--storage.path=.", "--cluster.listen-address="];
    server.start(Command::new(program).args(options).current_dir(&*directory));

    let alerts = alerts();
    assert_eq!(alerts.len(), 32);
    let body = Value::from(alerts).to_string();
    let expected = [
        (json!({"alertname": "MakoRaftNoFailureTolerance"}), 9),
        (json!({"machine": "a"}), 10),
        (json!({"machine": "b"}), 1),
        (json!({"shard": "0"}), 1),
    ];
    wait::every(TIMEOUT / 600, "four notifications", TIMEOUT, || {
        request(API, "POST /api/v2/alerts", &body).ok_or("no answer")?;
        let (_, text) =
            request(API, "GET /api/v2/alerts/groups?inhibited=false", "").ok_or("no answer")?;
        let groups: Vec<Value> = serde_json::from_str(&text).map_err(|_| text.clone())?;
        let group =
            |it: &Value| (it["labels"].clone(), it["alerts"].as_array().map_or(0, Vec::len));
        let mut groups: Vec<_> = groups.iter().map(group).collect();
        groups.sort_by_key(|(labels, _)| labels.to_string());
        (groups == expected).then_some(()).ok_or(format!("{groups:?}"))
    });
}
