//! The drop-in helper as a timeline: three processes replicate logs, lose their leader and continue.

use std::time::Instant;

use crate::node::checker::check_survival;
use crate::node::{Cluster, Shape};

const PARTITIONS: usize = 3;
const LOGS: u64 = 1000;
const LOG_BYTES: usize = 4096;

pub fn run() {
    println!(
        "1. The drop-in helper\n\n\
         Three C++ processes on this machine use only Mako's functions, such as setup, add_log_to_nc\n\
         and register_for_follower_par_id_return, to replicate {PARTITIONS} partitions.\n"
    );
    let began = Instant::now();
    let say = |text: &str| println!("{:8.2} s  {text}", began.elapsed().as_secs_f64());
    let mut cluster = Cluster::start(Shape { partitions: PARTITIONS, ..Shape::default() });
    cluster.await_voters();
    say(&format!("the election callback tells {} that it leads", cluster[0].name()));

    cluster.submit_all(0, LOGS, LOG_BYTES);
    cluster.await_calls(&[0, 1, 2], LOGS);
    say(&format!("it has submitted {LOGS} logs to each partition, and all three have got them"));

    cluster[0].kill();
    let killed = Instant::now();
    say("the leader is killed (kill -9)");
    let leader = cluster.await_new_leader(&[1, 2]);
    say(&format!("{} leads, {} ms later", cluster[leader].name(), killed.elapsed().as_millis()));

    cluster.submit_all(leader, LOGS, LOG_BYTES);
    cluster.await_calls(&[1, 2], 2 * LOGS);
    say(&format!(
        "it has submitted {LOGS} more to each partition, and both survivors have got them"
    ));

    let survivors = cluster.shut_down_and_check(&[1, 2]);
    check_survival(&cluster.history(0), &survivors[0]).unwrap();
    let count = survivors[0].total();
    say(&format!("both have the same {count} logs in order, including all of the first leader's"));
}
