//! A shard or a cluster of the bank with an operator, whose backups are restored and audited.

use std::assert_matches;
use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::process::{Child, Stdio};

use crate::bank::Acknowledged;
use crate::harness::programs;
use crate::harness::sandbox::{run_tool, Sandbox, SmallDisk};
use crate::network::Network;
use crate::shard::{Plan, MIB};
use crate::shards::{self, Shards};

/// The size of a snapshot. It exceeds the buffers between a replica and a stalled reader.
pub const SNAPSHOT_BYTES: u64 = 6 * MIB;
const DISK_BYTES: u64 = 256 * MIB;
/// The backup, in the directory of the first shard.
const FILE: &str = "backup";

pub fn plan(plan: Plan) -> Plan {
    shards::plan(plan).rate(20).knobs(&format!("ballast={SNAPSHOT_BYTES}"))
}

pub struct Bank {
    /// For each shard and replica, in the emulated network. Unmounted before `shards` is removed.
    disks: Vec<Vec<SmallDisk>>,
    pub shards: Shards,
    plan: Plan,
}

impl Bank {
    /// In the emulated network, each data directory is a file system of its own.
    pub fn start(plan: &Plan, count: u16) -> Self {
        // About 600 kB/s in each shard. The workers of a cluster submit more often.
        let plan =
            &plan.clone().knobs(if count == 1 { "log_bytes=16384" } else { "log_bytes=3072" });
        let mut shards =
            if count == 1 { Shards::create_alone(plan) } else { Shards::create(plan, count) };
        let mut disks = Vec::new();
        if let Some(network) = Network::current() {
            let limit =
                "for it in r w; do echo 4096 65536 524288 >/proc/sys/net/ipv4/tcp_${it}mem; done";
            for i in shards[0].all() {
                run_tool(network.host(i).command("sh").args(["-ec", limit])).unwrap();
            }
            disks.extend(
                shards.iter().map(|it| it.all().map(|i| mount(&it[i].data_dir())).collect()),
            );
        }
        add_operator(&shards);
        for shard in shards.iter_mut() {
            shard.start_new();
            shard.start_load();
        }
        let bank = Self { disks, shards, plan: plan.clone() };
        bank.await_health();
        bank.shards.wait_for("transfers", || {
            bank.acknowledged().iter().all(|it| it.transfers() > 0).then_some(())
        });
        bank
    }

    pub fn is_cluster(&self) -> bool {
        self.shards.len() > 1
    }

    #[track_caller]
    pub fn await_health(&self) {
        self.shards.tool(&format!("status -f {} --wait 120", file_of(&self.shards)), 0);
        if self.is_cluster() {
            self.shards.await_region();
        }
    }

    pub fn disk(&self, shard: usize, i: usize) -> &SmallDisk {
        &self.disks[shard][i]
    }

    /// Kills a replica, and gives it an empty disk.
    pub fn wipe(&mut self, shard: usize, i: usize) {
        self.shards[shard][i].kill();
        self.disks[shard].remove(i);
        self.disks[shard].insert(i, mount(&self.shards[shard][i].data_dir()));
    }

    /// Makes a replica store a snapshot with later transfers than its present one.
    pub fn save(&self, shard: usize, i: usize) {
        let shard = &self.shards[shard];
        shard.await_commits(MIB / 8);
        shard.tool(i, &format!("snapshot -f shard.yml -P {}", shard[i].name()), 0);
    }

    pub fn acknowledged(&self) -> Vec<Acknowledged> {
        self.shards.iter().map(Acknowledged::read).collect()
    }

    pub fn has_counted_backup(&self) -> bool {
        self.shards.replicas().any(|it| it.report().last_backup_age_seconds.is_some())
    }

    /// Starts a backup on the first machine. Without `-o -` among the `options`, it goes to a file.
    pub fn begin(&self, options: &str) -> Backup {
        self.begin_with(&programs::path("mako-raft"), options)
    }

    pub fn begin_with(&self, program: &Path, options: &str) -> Backup {
        let previous = self.shards[0].path(FILE);
        let _ = fs::remove_file(&previous).or_else(|_| fs::remove_dir_all(&previous));
        let mut command = self.shards[0][0].command(program);
        command.args(["backup", "-f", file_of(&self.shards)]).args(options.split_whitespace());
        let is_piped = options.contains("-o -");
        if !is_piped {
            command.args(["-o", FILE]);
        }
        command.current_dir(self.shards[0].path("")).stdout(Stdio::piped()).stderr(Stdio::piped());
        let before = self.acknowledged();
        Backup { before, child: command.spawn().unwrap(), is_piped, head: Vec::new() }
    }

    /// Waits for the command. A backup that was kept must be intact. After status 0, it must also
    /// restore with every transfer that was acknowledged before it began.
    #[track_caller]
    pub fn finish(&self, Backup { before, child, is_piped, head }: Backup) -> (Outcome, String) {
        let output = child.wait_with_output().unwrap();
        let mut text = String::from_utf8_lossy(&output.stderr).into_owned();
        if is_piped {
            fs::write(self.shards[0].path(FILE), [head, output.stdout].concat()).unwrap();
        } else {
            text += &String::from_utf8_lossy(&output.stdout);
        }
        assert_matches!(output.status.code(), None | Some(0 | 1 | 3), "{text}");
        let is_unconfirmed = text.contains("cannot confirm that the backup is current");
        assert!(!(is_unconfirmed && output.status.success()), "{text}");
        if !output.status.success() && !is_unconfirmed {
            return (Outcome::Failed, text);
        }
        self.shards.tool(&format!("log verify {FILE}"), 0);
        if is_unconfirmed {
            return (Outcome::Unconfirmed, text);
        }
        self.audit(&before);
        (Outcome::Current, text)
    }

    #[track_caller]
    pub fn expect(&self, backup: Backup, expected: Outcome, part: &str) {
        let (outcome, text) = self.finish(backup);
        assert!(outcome == expected && text.contains(part), "{outcome:?}: {text}");
    }

    /// Restores the last backup at other addresses.
    #[track_caller]
    pub fn audit(&self, before: &[Acknowledged]) {
        self.audit_restore(&self.shards[0].path(FILE).display().to_string(), |_| before);
    }

    /// The same for any arguments. From the command's output, `required` finds what must be there.
    #[track_caller]
    pub fn audit_restore<'a>(
        &self,
        arguments: &str,
        required: impl Fn(&str) -> &'a [Acknowledged],
    ) {
        let (plan, count) = (self.plan.clone().replicas(1), self.shards.len() as u16);
        let mut copy = match count {
            1 => Shards::create_alone(&plan.elsewhere()),
            _ => Shards::create_beside(&plan, count..2 * count, "copy"),
        };
        let restore = "restore -f shard.yml -P localhost -r localhost.data --rename";
        let mut before = &[][..];
        for shard in copy.iter_mut() {
            before = required(&shard.tool(0, &format!("{restore} {arguments}"), 0));
            shard.start_restored(0);
        }
        assert_eq!(copy.settle(), copy.money(), "the backup does not conserve money");
        for (shard, acknowledged) in copy.iter().zip(before) {
            assert_eq!(
                acknowledged.missing_on(&shard[0]),
                0,
                "the backup lacks acknowledged transfers"
            );
        }
    }
}

fn mount(directory: &Path) -> SmallDisk {
    Sandbox::enter().unwrap().small_disk(directory, DISK_BYTES)
}

fn file_of(shards: &Shards) -> &'static str {
    if shards.len() > 1 {
        "cluster.yml"
    } else {
        "shard.yml"
    }
}

fn add_operator(shards: &Shards) {
    let root = shards[0].path("certs").display().to_string();
    shards.append_settings(|number| {
        let (certs, more) = match shards.len() {
            1 => (root.clone(), String::new()),
            _ => (
                format!("{root}/shard{number}"),
                format!("    cluster_ca: {root}/cluster-ca.pem\n"),
            ),
        };
        format!(
            "  tls:\n    ca: {certs}/ca.pem\n    cert: {certs}/{{process}}.pem\n    key: \
             {certs}/{{process}}.key\n    operators: [ops]\n{more}"
        )
    });
    shards.tool(&format!("certs -f {}", file_of(shards)), 0);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Current,
    Unconfirmed,
    Failed,
}

/// A running command. If it writes to a pipe, it stalls until [`Bank::finish`].
pub struct Backup {
    before: Vec<Acknowledged>,
    child: Child,
    is_piped: bool,
    head: Vec<u8>,
}

impl Backup {
    /// Waits until a pipe has its first byte, or the command has ended.
    pub fn await_output(&mut self) {
        self.child.stdout.as_mut().unwrap().take(1).read_to_end(&mut self.head).unwrap();
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    pub fn interrupt(&mut self) {
        self.child.kill().unwrap();
    }
}
