//! A rolling upgrade from the first release, and a rollback. That release has no snapshots and only
//! the text status, so the host is `examples/replica.c`, and the Raft log is never compacted.

use std::path::Path;

use crate::harness::{programs, wait};
use crate::shard::Storage;
use crate::terminals::{others, Terminals, ALL, LEADS};

const BATCH: u64 = 500;

#[derive(Clone, Copy, Debug)]
enum Version {
    Old,
    NewAtLevel0,
    /// With a shard name.
    New,
}

pub fn run(storage: Storage, old_host: &Path) {
    let mut shard = Terminals::create();
    // Leadership must move only if the leader stops, even on a busy machine.
    shard.set("MAKO_RAFT_PREFERRED_LEADER", "none");
    shard.set("MAKO_RAFT_ELECTION_MS", 2000);
    let mut soak = Soak { shard, storage, old_host, leader: None, submitted: 0, delivered: [0; 3] };
    for i in ALL {
        soak.start(i, Version::Old);
    }
    soak.converge();

    let leader = soak.leader();
    let [first, second] = others(leader);
    soak.replace(first, Version::NewAtLevel0);
    soak.rebuild(first, Version::NewAtLevel0);
    soak.replace(second, Version::NewAtLevel0);
    // A new leader takes over, and rebuilds an old replica.
    soak.replace(leader, Version::Old);
    soak.rebuild(leader, Version::Old);
    soak.replace(leader, Version::NewAtLevel0);

    for version in [Version::Old, Version::New] {
        let leader = soak.leader();
        for i in others(leader).into_iter().chain([leader]) {
            soak.replace(i, version);
        }
    }
    soak.shard.tool("status --wait 60");
    soak.shard.shut_down_all();
    println!("passed: after every step each replica had every log once and in order");
}

struct Soak<'a> {
    shard: Terminals,
    storage: Storage,
    old_host: &'a Path,
    leader: Option<usize>,
    submitted: u64,
    /// By the current incarnation of each replica.
    delivered: [u64; 3],
}

impl Soak<'_> {
    fn start(&mut self, i: usize, version: Version) {
        let host = match version {
            Version::Old => self.old_host.to_owned(),
            Version::NewAtLevel0 | Version::New => programs::path("example_c"),
        };
        let mut command = self.shard.replica_command(i, &host);
        if matches!(version, Version::NewAtLevel0) {
            command.env("MAKO_RAFT_LEVEL_MAX", "0");
        }
        if matches!(version, Version::New) {
            command.env("MAKO_RAFT_SHARD_NAME", "upgraded");
        }
        if self.storage == Storage::Disk {
            command.arg("-r").arg(self.shard.data_dir(i));
        }
        self.shard[i].start(command.arg("-b"));
        self.delivered[i] = 0;
    }

    /// Stops the replica while logs are in flight, and starts it with its data directory.
    fn replace(&mut self, i: usize, version: Version) {
        self.submit();
        self.shard.shut_down(i);
        self.leader.take_if(|leader| *leader == i);
        self.rejoin(i, version, "restarted");
    }

    /// Kills a follower, and starts it without its data directory.
    fn rebuild(&mut self, i: usize, version: Version) {
        self.submit();
        self.shard[i].kill();
        if self.storage == Storage::Disk {
            std::fs::remove_dir_all(self.shard.data_dir(i)).unwrap();
        }
        self.rejoin(i, version, "rebuilt");
    }

    fn rejoin(&mut self, i: usize, version: Version, event: &str) {
        self.submit();
        self.start(i, version);
        self.converge();
        println!("{} was {event} as {version:?}; {} logs", self.shard[i].name(), self.submitted);
    }

    /// Submits logs until all replicas have caught up and vote.
    fn converge(&mut self) {
        let target = self.submitted + 1;
        wait::until("all replicas to catch up and vote", self.shard.timeout(), || {
            self.submit();
            let leader = self.leader();
            self.delivered.iter().all(|&logs| logs >= target) && self.shard.all_vote(leader)
        });
        // A joint configuration begins before the first batch, and ends before the second.
        for _ in 0..2 {
            self.submit();
            wait::until("every replica to have every log", self.shard.timeout(), || {
                self.read();
                self.delivered == [self.submitted; 3]
            });
        }
    }

    fn submit(&mut self) {
        let leader = self.leader();
        for _ in 0..BATCH {
            self.submitted += 1;
            self.shard.send(leader, &format!("log {}", self.submitted));
        }
    }

    fn leader(&mut self) -> usize {
        wait::for_value("a leader", self.shard.timeout(), || {
            self.read();
            self.leader
        })
    }

    /// Every incarnation must print all logs in order, from the first one on.
    fn read(&mut self) {
        for i in ALL {
            for line in self.shard.take_lines(i) {
                if line == LEADS {
                    self.leader = Some(i);
                } else if line != "Another replica leads." {
                    self.delivered[i] += 1;
                    let slot = self.delivered[i];
                    assert_eq!(line, format!("{slot}: log {slot}"), "on {}", self.shard[i].name());
                }
            }
        }
    }
}
