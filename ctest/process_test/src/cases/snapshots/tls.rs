//! TLS under load, with certificates from `mako-raft certs`.

use std::fs;
use std::os::unix::fs::symlink;

use mako_raft::shard::report::DatabaseState;

use crate::shard::{Plan, Shard, Storage, MIB};

cases! {
    rotating_certificates_and_their_ca_causes_no_election,
    a_ca_that_reaches_one_replica_at_a_time_loses_no_log,
    a_shard_migrates_to_tls_and_back_under_load,
}

/// Gives every replica the certificates in `from` and these CAs, the way Kubernetes updates a
/// volume. Returns when all have loaded them.
fn install(shard: &Shard, from: &str, authorities: &[&str], reloads: u64) {
    let version = shard.path(&format!("version-{reloads}"));
    fs::create_dir(&version).unwrap();
    for file in fs::read_dir(shard.path(from)).unwrap().flatten() {
        fs::copy(file.path(), version.join(file.file_name())).unwrap();
    }
    let read = |name: &&str| fs::read_to_string(shard.path(name).join("ca.pem")).unwrap();
    fs::write(version.join("ca.pem"), authorities.iter().map(read).collect::<String>()).unwrap();
    symlink(version, shard.path("next")).unwrap();
    fs::rename(shard.path("next"), shard.path("tls")).unwrap();
    shard.wait("the reload", || {
        shard.up().all(|it| it.report().tls.is_some_and(|tls| tls.reloads == reloads))
    });
    shard.await_commits(MIB);
}

fn await_links(shard: &Shard, is_encrypted: bool) {
    let has_links = |replica: &crate::shard::Replica| {
        let links = replica.report().processes.into_iter().filter_map(|peer| peer.link);
        links.filter(|link| link.encrypted == is_encrypted).count() == 2
    };
    shard.wait("all links", || shard.up().all(has_links));
}

pub fn rotating_certificates_and_their_ca_causes_no_election(plan: Plan) {
    let mut shard = plan.tls().storage(Storage::Memory).set("log_memory_bytes", "64MiB").start();
    let leader = shard.leader();
    let term = shard[leader].part(|it| it.replica).term;
    shard.tool(0, "certs -f shard.yml --out new --days 20", 0);
    install(&shard, "certs", &["certs", "new"], 1);

    shard.say("breaking a key");
    fs::write(shard.path("tls/p1.key"), "").unwrap();
    shard.await_log(1, "keeping the previous TLS files");
    assert!(shard[1].page("/metrics").unwrap().contains("mako_raft_tls_reload_failed 1"));
    assert!(shard.tool(0, "status -f shard.yml", 3).contains("p1.key: is empty"));

    let expiry = || shard[1].part(|it| it.tls).certificate_expires_at;
    let before = expiry();
    install(&shard, "new", &["certs", "new"], 2);
    assert!(expiry() < before && shard[1].part(|it| it.tls).reload_error.is_none());
    let metric = format!("expiry_timestamp_seconds{{certificate=\"own\"}} {}", expiry());
    assert!(shard[1].page("/metrics").unwrap().contains(&metric));

    shard.say("removing the old CA");
    install(&shard, "new", &["new"], 3);
    shard.wait("the old links to close", || {
        shard.up().any(|it| it.log().contains("the CA of this link is no longer"))
    });
    await_links(&shard, true);
    shard.await_commits(MIB);
    shard.converge();
    assert_eq!(shard[leader].part(|it| it.replica).term, term);
    assert_eq!(["refused", "lost", "step_downs", "loads"].map(|it| shard.total(it)), [0; 4]);
}

fn a_ca_that_reaches_one_replica_at_a_time_loses_no_log(plan: Plan) {
    let plan = plan.tls().storage(Storage::Memory).set("log_memory_bytes", "64MiB");
    let mut shard =
        plan.set("tls_ca", "tls/{process}.ca").set("tls_ca_overlap_ms", "3600000").create();
    shard.tool(0, "certs -f shard.yml --out tls", 0);
    let names: Vec<_> = shard.all().map(|i| shard[i].name().to_owned()).collect();
    let directory = shard.path("");
    let copy = |from: &str, to: &str| fs::copy(directory.join(from), directory.join(to)).unwrap();
    for i in shard.all() {
        copy("tls/ca.pem", &format!("tls/{}.ca", names[i]));
        shard.start(i);
    }
    shard.await_voters();
    shard.start_load();
    let roles @ [leader, ..] = shard.roles();
    let term = shard[leader].part(|it| it.replica).term;
    shard.tool(0, "certs -f shard.yml --out new", 0);
    for i in roles {
        copy("new/ca.pem", &format!("tls/{}.ca", names[i]));
        for file in ["pem", "key"].map(|extension| format!("{}.{extension}", names[i])) {
            copy(&format!("new/{file}"), &format!("tls/{file}"));
        }
        shard.await_log(i, "loaded new TLS files");
        shard.await_commits(MIB);
    }

    shard.say("ending the overlap");
    let edited = fs::read_to_string(shard.path("new/ca.pem")).unwrap() + "\n";
    fs::write(shard.path(&format!("tls/{}.ca", names[leader])), edited).unwrap();
    shard.await_log(leader, "the CA of this link is no longer");
    await_links(&shard, true);
    shard.await_commits(MIB);
    shard.converge();
    assert_eq!(shard[leader].part(|it| it.replica).term, term);
    assert_eq!(["refused", "lost", "step_downs", "loads"].map(|it| shard.total(it)), [0; 4]);
}

fn a_shard_migrates_to_tls_and_back_under_load(plan: Plan) {
    let plan = plan.tls().set("tls_mode", "off").unset(&["on_step_down"]).knobs("pause=1");
    let mut shard = plan.start();
    for mode in ["optional", "required", "optional", "off"] {
        shard.say(&format!("restarting with the mode {mode}"));
        shard.set("tls_mode", mode);
        let [leader, first, second] = shard.roles();
        for i in [first, second, leader] {
            if i == leader {
                shard.transfer(first);
            }
            assert_eq!(["refused", "lost"].map(|field| shard[i].get(field)), [0; 2]);
            shard[i].shut_down();
            shard.start(i);
            shard.await_voters();
            shard.await_state(i, DatabaseState::Clean);
        }
        await_links(&shard, mode != "off");
        shard.await_commits(MIB);
    }
    shard.converge();
}
