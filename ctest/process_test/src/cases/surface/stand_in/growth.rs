//! `mako-raft restore --grow`.

use std::fs;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;

use super::create_cluster;
use super::peers::replica;
use crate::harness::{programs, wait};
use crate::terminals::{Terminals, ALL};

cases! {
    the_example_bank_gains_workers_and_shards_on_a_stand_in,
    a_host_that_cannot_grow_does_not_lead_a_grown_cluster,
}

fn restore(shard: &Terminals, options: &str, backup: &Path) -> Command {
    let mut command = shard.command(0, programs::path("mako-raft"));
    command.args(["restore", "-f", "shard.yml", "-P", "localhost", "-r"]).arg(shard.data_dir(0));
    command.args(options.split_whitespace()).arg(backup);
    command
}

#[track_caller]
fn assert_refused(shard: &Terminals, options: &str, backup: &Path, message: &str) {
    let output = restore(shard, options, backup).output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && text.contains(message), "{text}");
    assert!(!shard.data_dir(0).exists());
}

/// The running bank, and the highest numbers that its workers have reported as durable, by shard.
struct Bank {
    shards: Vec<Terminals>,
    workers: usize,
    durable: Vec<Vec<u64>>,
}

impl Bank {
    fn start(&mut self, shard: usize, i: usize) {
        let shard = &mut self.shards[shard];
        let mut command = shard.command(i, programs::path("mako_bank"));
        command.args([shard[i].name(), "shard.yml", "mako.txt", &self.workers.to_string(), "20"]);
        command.env("MAKO_RAFT_DATA_DIR", shard.data_dir(i));
        shard[i].start(&command);
    }

    fn start_all(&mut self) {
        self.durable.resize(self.shards.len(), Vec::new());
        for shard in 0..self.shards.len() {
            self.durable[shard].resize(self.workers, 0);
            self.shards[shard].set("MAKO_RAFT_ELECTION_MS", 2000);
            ALL.into_iter().for_each(|i| self.start(shard, i));
        }
    }

    /// Checks that each worker continues after what it has reported. Returns the replica on which
    /// all workers have new durable transactions. Those count from now on.
    fn await_progress(&mut self, shard: usize) -> usize {
        let (terminals, durable) = (&self.shards[shard], &mut self.durable[shard]);
        let before = durable.clone();
        let mut continues_on = vec![None; self.workers];
        wait::for_value("progress of every worker", terminals.timeout(), || {
            for (i, line) in
                ALL.into_iter().flat_map(|i| terminals.take_lines(i).map(move |it| (i, it)))
            {
                let ["worker", worker, verb, _, number] = line.split(' ').collect::<Vec<_>>()[..]
                else {
                    continue;
                };
                let worker: usize = worker.trim_end_matches(':').parse().unwrap();
                let number: u64 = number.parse().unwrap();
                if verb == "continues" {
                    assert!(number >= before[worker], "{line}, but {} was durable", before[worker]);
                    continues_on[worker] = Some(i);
                } else {
                    durable[worker] = durable[worker].max(number);
                }
            }
            let has_risen = durable.iter().zip(&before).all(|(now, earlier)| now > earlier);
            continues_on.iter().copied().min().flatten().filter(|_| has_risen)
        })
    }

    fn stop(&mut self) {
        for shard in &mut self.shards {
            ALL.into_iter().for_each(|i| shard[i].kill());
        }
    }

    /// Restores into `shards`, and kills the first leader of the last one as soon as it executes.
    fn grow(&mut self, shards: Vec<Terminals>, workers: usize, backup: &Path) {
        self.stop();
        for shard in &shards {
            assert!(restore(shard, "--grow", backup).status().unwrap().success());
        }
        // Their directories hold the backup.
        let _old = std::mem::replace(&mut self.shards, shards);
        self.workers = workers;
        self.start_all();
        let last = self.shards.len() - 1;
        let first_line = self.shards[last].await_prefix(0, "worker 0: continues after ");
        self.shards[last][0].kill();
        let resumed: u64 = first_line.rsplit(' ').next().unwrap().parse().unwrap();
        assert!(resumed >= self.durable[last][0], "{first_line}");
        self.shards[last].take_lines(0).for_each(drop);
        self.start(last, 0);
        (0..=last).for_each(|shard| _ = self.await_progress(shard));
        for shard in &self.shards {
            shard.tool("status --wait 60");
            shard.tool("check");
        }
    }
}

fn cluster<const SHARDS: usize>(workers: usize) -> Vec<Terminals> {
    let shards = create_cluster::<SHARDS>(3);
    (0..).zip(&shards).for_each(|(number, shard)| shard.configure_shard(number, 3, workers));
    shards.into()
}

/// Every transaction also checks the sum of a branch over all shards.
fn the_example_bank_gains_workers_and_shards_on_a_stand_in() {
    let single = |workers| {
        let shard = Terminals::create();
        shard.configure(3, workers);
        fs::write(shard.path("mako.txt"), "1").unwrap();
        vec![shard]
    };
    let mut bank = Bank { shards: single(2), workers: 2, durable: Vec::new() };
    bank.start_all();
    let leader = bank.await_progress(0);
    // Logs and a takeover follow the snapshot.
    let old = &mut bank.shards[0];
    old.tool("status --wait 60");
    old.tool("snapshot -P p1");
    old[leader].signal(Signal::STOP);
    old.take_lines(leader).for_each(drop);
    bank.await_progress(0);
    let old = &mut bank.shards[0];
    old[leader].signal(Signal::CONT);
    old.tool("backup -P p1 -o backup");
    let backup = old.path("backup");
    assert_refused(&single(4)[0], "", &backup, "to add partitions, add --grow");
    assert_refused(&single(1)[0], "--grow", &backup, "cannot shrink");
    bank.grow(single(4), 4, &backup);

    bank.shards[0].tool("backup -o backup");
    let (backup, uneven) = (bank.shards[0].path("backup"), cluster::<2>(4));
    uneven[1].configure_shard(1, 3, 5);
    assert_refused(&uneven[0], "--grow", &backup, "must grow to the same number");
    bank.grow(cluster::<2>(4), 4, &backup);

    let (old, backup) = (&bank.shards[0], bank.shards[0].path("parts"));
    let mut command = old.command(0, programs::path("mako-raft"));
    assert!(command
        .args(["backup", "-f", "cluster.yml", "-o", "parts"])
        .status()
        .unwrap()
        .success());
    let larger = cluster::<3>(4);
    assert_refused(&larger[0], "", &backup, "to add shards, add --grow");
    assert_refused(&larger[2], "", &backup, "to add shards, add --grow");
    bank.grow(cluster::<3>(5), 5, &backup);
    bank.stop();
}

fn a_host_that_cannot_grow_does_not_lead_a_grown_cluster() {
    let mut old = replica::create_shard();
    old.configure(1, 2);
    fs::write(old.path("mako.txt"), "1").unwrap();
    replica::start(&mut old, 0, "a");
    replica::run(&old, 0, "put 0/a key value");
    old.shut_down(0);

    let mut shards = create_cluster::<2>(1);
    for shard in &mut shards {
        assert!(restore(shard, "--grow", &old.data_dir(0)).status().unwrap().success());
        replica::start(shard, 0, "a");
    }
    for shard in &mut shards {
        wait::until("the status to name the cause", shard.timeout(), || {
            let (code, text) = shard.status();
            code == Some(1) && text.contains("from 1 to 2, and its host has not declared")
        });
        shard.shut_down(0);
    }
    replica::start(&mut old, 0, "a");
    assert_eq!(old.ask(0, "get 0/a key"), "value");
    old.shut_down(0);
}
