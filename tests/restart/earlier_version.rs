//! What an earlier version of the library has left on disk.
//!
//! `format_1` was written by the first version with that format, in two lives of a shard of one
//! process: the first was killed, the second shut down in order. Its segments are short, and one
//! log travelled in two fragments.

use harness::address::own_address;
use harness::library::{listen_to_all, with_library};
use harness::repository;
use harness::SOON;
use mako_raft::helper::{self, CallbackRole};

const PARTITIONS: u32 = 2;
const LOGS: u64 = 30;

/// As it was submitted then.
fn log(partition: u32, slot: u64) -> Vec<u8> {
    let bytes = match slot {
        7 => 0,
        20 if partition == 1 => 4_200,
        _ => 20 + slot as usize,
    };
    format!("log {slot} of partition {partition}, ")
        .into_bytes()
        .into_iter()
        .cycle()
        .take(bytes)
        .collect()
}

#[test]
fn a_data_directory_of_format_1_opens_with_all_its_logs_and_takes_more() {
    with_library(|| {
        let written = repository().join("tests/format_1");
        let place = tempfile::tempdir().unwrap();
        let group = place.path().join("data/group-0");
        std::fs::create_dir_all(&group).unwrap();
        for file in std::fs::read_dir(written.join("group-0")).unwrap() {
            let file = file.unwrap();
            std::fs::copy(file.path(), group.join(file.file_name())).unwrap();
        }
        // The directory bears the hosts and ports of its shard; where the process listens is
        // another matter.
        let listen = place.path().join("listen.yml");
        std::fs::write(&listen, format!("raft: {{listen: {}}}\n", own_address())).unwrap();
        let [shard, listen, data] = [written.join("shard.yml"), listen, place.path().join("data")]
            .map(|path| path.display().to_string());
        let arguments =
            ["", "-f", &shard, "-f", &listen, "-P", "localhost", "-r", &data].map(String::from);

        // The second life finds what the first has added.
        for added in 0..2 {
            assert_eq!(helper::setup(&arguments).unwrap(), ["s102", "s101"]);
            let told = listen_to_all(PARTITIONS);
            helper::set_on_step_down(helper::OnStepDown::SavesAsLeader);
            helper::setup2(0, 0).unwrap();
            // Kept until this process leads.
            for partition in 0..PARTITIONS {
                helper::submit(&log(partition, LOGS + added + 1), partition).unwrap();
            }
            let mut delivered = [0; PARTITIONS as usize];
            while delivered != [LOGS + added + 1; PARTITIONS as usize] {
                let (role, partition, slot, bytes) = told.recv_timeout(SOON).expect("more logs");
                let last = &mut delivered[partition as usize];
                *last += 1;
                let expected =
                    if slot > LOGS + added { CallbackRole::Leader } else { CallbackRole::Follower };
                assert_eq!((role, slot), (expected, *last), "partition {partition}");
                assert_eq!(bytes, log(partition, slot), "slot {slot} of partition {partition}");
            }
            helper::shutdown().unwrap();
        }
    });
}
