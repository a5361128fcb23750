//! Three shards with TLS on three machines, operated from a fourth that has no replica.

use std::fs;
use std::process::Command;

use crate::bank::Acknowledged;
use crate::harness::sandbox::run_tool;
use crate::harness::{programs, Scratch};
use crate::network::{Capture, Host, Network};
use crate::shard::{Plan, Replica};
use crate::shards::{self, Shards};

cases! {
    a_cluster_is_created_repaired_and_backed_up_from_another_machine,
}

const OPERATOR_HOST: usize = 3;
const SPARE_HOST: usize = 4;
/// In a call, in a log, in a command and in a backup. The last is the driver's own look at a status.
const TEXTS: [&str; 5] = ["BANKCALL", "PADDING", "POST /", "mako-raft backup", "GET /status"];

/// The operator's machine, which has the master copy of all files.
struct Workstation {
    host: Host,
    directory: Scratch,
    /// A shell script that hides the replicas' directories, with their control sockets.
    isolation: String,
}

impl Workstation {
    fn new(network: &Network, shards: &Shards) -> Self {
        let (directory, mut isolation) = (Scratch::create(), String::new());
        directory.write("cluster.yml", "cluster: {name: bank, shards: [0.yml, 1.yml, 2.yml]}");
        for (number, shard) in shards.iter().enumerate() {
            fs::copy(shard.path("shard.yml"), directory.join(format!("{number}.yml"))).unwrap();
            isolation += &format!("mount -t tmpfs none {:?} && ", shard.path(""));
        }
        Self { host: network.host(OPERATOR_HOST).clone(), directory, isolation }
    }

    #[track_caller]
    fn run(&self, arguments: &str, expected: i32) -> String {
        let mut command = self.host.command("unshare");
        command.args([
            "--mount",
            "sh",
            "-c",
            &format!("{} exec \"$0\" {arguments}", self.isolation),
        ]);
        let output = command
            .arg(programs::path("mako-raft"))
            .current_dir(&*self.directory)
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(expected), "mako-raft {arguments}: {text}");
        text
    }

    #[track_caller]
    fn operate(&self, arguments: &str) -> String {
        self.run(&format!("--operator ops {arguments}"), 0)
    }
}

fn tls_settings(number: usize) -> String {
    let certs = format!("certs/shard{number}");
    format!(
        "  tls:\n    ca: {certs}/ca.pem\n    cert: {certs}/{{process}}.pem\n    key: \
         {certs}/{{process}}.key\n    cluster_ca: certs/cluster-ca.pem\n    operators: [ops]\n"
    )
}

fn a_cluster_is_created_repaired_and_backed_up_from_another_machine(plan: Plan) {
    let network = Network::with_hosts(5);
    let plan = shards::plan(plan).rate(5);
    let mut shards = Shards::create(&plan, 3);
    shards.append_settings(tls_settings);
    let workstation = Workstation::new(&network, &shards);
    workstation.run("certs -f cluster.yml", 0);
    let capture = Capture::start(&network, &TEXTS);
    for shard in shards.iter_mut() {
        run_tool(
            Command::new("cp")
                .arg("-r")
                .args([workstation.directory.join("certs"), shard.path("")]),
        )
        .unwrap();
        shard.all().for_each(|i| shard.start(i));
    }
    assert!(workstation.run("init -f cluster.yml --timeout 0", 1).contains("--operator"));
    workstation.operate("init -f cluster.yml");
    shards.start_all();
    workstation.operate("check -f cluster.yml");
    replace_machine(&network, &workstation, &mut shards);
    let before: Vec<_> = shards.iter().map(Acknowledged::read).collect();
    assert!(workstation.operate("backup -f cluster.yml -o backup").contains("is complete"));
    workstation.run("log verify backup", 0);
    assert!(shards[0][0].log().contains("command from the operator ops: \"/init\""));
    assert_eq!(capture.finish(), [TEXTS[4]].into());

    // The copy has no TLS, which shows that the capture would have found calls and logs.
    let capture = Capture::start(&network, &TEXTS);
    let mut copy = Shards::create_beside(&plan.replicas(2), 3..6, "copy");
    let backup = workstation.directory.join("backup");
    let restore =
        format!("restore -f shard.yml -P localhost -r localhost.data {}", backup.display());
    for shard in copy.iter() {
        assert!(shard.tool(0, &restore, 1).contains("add --rename"));
        shard.tool(0, &format!("{restore} --rename"), 0);
    }
    shards.await_region();
    let epoch = shards.epoch();
    copy.start_all();
    copy.audit();
    assert!(capture.finish().is_superset(&[TEXTS[0], TEXTS[1]].into()));
    for (shard, acknowledged) in copy.iter().zip(before) {
        assert!(acknowledged.transfers() > 0 && acknowledged.missing_on(&shard[0]) == 0);
    }
    assert_eq!(shards.epoch(), epoch, "the copy has disturbed the cluster");
    shards.audit();
}

/// The machine of p2 leads before and after.
fn replace_machine(network: &Network, workstation: &Workstation, shards: &mut Shards) {
    workstation.operate("transfer -f cluster.yml --to p2");
    assert!(workstation.operate("drain -f cluster.yml -P p2").contains("in 3 of 3 shards"));
    assert_eq!(shards.total("dropped") + shards.total("undone"), 0);
    for (number, shard) in shards.iter_mut().enumerate() {
        shard[2].wipe();
        let status_address = (Network::address(SPARE_HOST, 0), shard[2].status_port()).into();
        let host = Some(network.host(SPARE_HOST).clone());
        shard[2] = Replica::new("p2".to_owned(), &shard.path(""), status_address, host);
        let (file, address) = (format!("{number}.yml"), shard[2].address());
        workstation.operate(&format!("member update -f {file} p2 {address} -o {file}"));
        fs::copy(workstation.directory.join(file), shard.path("shard.yml")).unwrap();
        shard.start(2);
    }
    workstation.operate("status -f cluster.yml --wait 60");
    workstation.operate("transfer -f cluster.yml --to p2");
    assert_eq!(shards.await_region(), 2);
}
