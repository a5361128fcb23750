//! Which processes a cluster believes, and how it finds its shards with stale files.

use std::fs;

use crate::shard::Plan;
use crate::shards::{self, Shards};

cases! {
    a_shard_restored_in_staging_cannot_halt_production,
    shards_find_each_other_after_all_listed_members_were_replaced,
    two_shards_of_one_name_are_not_confused,
}

fn a_shard_restored_in_staging_cannot_halt_production(plan: Plan) {
    let plan = shards::plan(plan);
    let mut production = Shards::start(&plan, 2);
    production.tool("backup -f cluster.yml -o backup", 0);
    let mut staging = Shards::create_beside(&plan.replicas(1), 2..3, "bank");
    let files = [staging[0].path("shard.yml"), production[1].path("shard.yml")];
    let cluster = format!("cluster: {{name: bank, shards: {files:?}}}");
    fs::write(staging[0].path("cluster.yml"), cluster).unwrap();
    let restore = "restore -f shard.yml -P localhost -r localhost.data";
    staging[0].tool(0, &format!("{restore} {}", production[0].path("backup").display()), 0);
    staging[0].start(0);
    staging[0].await_log(0, "refuses this shard, because the lineage");
    assert!(staging[0].tool(0, "status -f shard.yml", 1).contains("a cluster file of its own"));
    assert!(production.await_status().contains("is refused, because the lineage"));

    // Its reports would count once those of the real shard have expired.
    let (region, epoch) = (production.await_region(), production.epoch());
    production[0][region].set_frozen(true);
    production.await_service(epoch);
    production[0][region].set_frozen(false);
    production.audit();
    assert!(production.replicas().all(|it| !it.log().contains("halted")));
    assert_eq!(staging[0][0].get("served_epoch"), 0);
}

fn shards_find_each_other_after_all_listed_members_were_replaced(plan: Plan) {
    let mut shards = Shards::create(&shards::plan(plan).replicas(1), 2);
    for (number, shard) in shards.iter().enumerate() {
        fs::copy(shards[1 - number].path("shard.yml"), shard.path("stale.yml")).unwrap();
        let files = ["shard.yml, stale.yml", "stale.yml, shard.yml"][number];
        fs::write(shard.path("cluster.yml"), format!("cluster: {{name: bank, shards: [{files}]}}"))
            .unwrap();
    }
    shards.start_all();
    for shard in shards.iter_mut() {
        let (new, address) = shard.add_replica("p3");
        shard.tool(0, &format!("member add -f shard.yml p3 {address} -o shard.yml"), 0);
        shard.start(new);
        shard.await_status();
        shard.tool(new, "member remove -f shard.yml localhost -o shard.yml", 0);
        shard.drop_replica(0);
    }
    for shard in shards.iter() {
        let stored = || fs::read_to_string(shard[0].data_dir().join("members.cluster"));
        shard.wait("the other shard's member to be stored", || {
            stored().is_ok_and(|it| it.contains("p3"))
        });
    }
    let epoch = shards.epoch();
    shards.iter_mut().for_each(|shard| shard[0].kill());
    shards.iter_mut().for_each(|shard| shard.start(0));
    shards.await_service(epoch);
    assert_eq!(shards.settle(), shards.money());
}

fn two_shards_of_one_name_are_not_confused(plan: Plan) {
    let mut shards = Shards::create(&shards::plan(plan).replicas(1), 2);
    shards.append_settings(|_| "  shard_name: same\n".to_owned());
    for file in ["cluster.yml", "shard.yml"] {
        assert!(shards
            .tool(&format!("config check {file}"), 1)
            .contains("are both named \"same\""));
    }
    shards[0].start(0);
    // As with the default path of the control socket, which has only the two names in it.
    let init = format!("init -f {}", shards[1].path("shard.yml").display());
    assert!(shards[0].tool(0, &init, 1).contains("a replica of shard 0"));
    assert!(shards[0][0].lineage().is_none());
}
