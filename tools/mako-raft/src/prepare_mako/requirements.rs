//! What the headers in `include/mako_raft/` need of Mako besides the edits.
//!
//! The headers detect the members that only some trees have, so those are not listed here.

use super::tokens::tokenize;
use super::tree::Tree;
use super::{startup, Mode};

/// Each file of Mako with the names that it must have, separated by spaces.
pub const NAMES: &[(&str, &str)] = &[
    ("src/mako/benchmarks/abstract_db.h", "get_index_by_table_id"),
    ("src/mako/benchmarks/bench.cc", "shardClientAll"),
    (
        "src/mako/benchmarks/benchmark_config.h",
        "getConfig getIsMicro getNshards getNthreads getPaxosConfigFile getPaxosProcName \
         getRuntime getShardIndex isRunning setIsReplicated setNshards setNumErpcServer \
         setNthreads setOpsPerWorker setRunMode setRunning setRuntime setShardIndex",
    ),
    ("src/mako/benchmarks/mbta_wrapper.hh", "global_table_instances set_table_name"),
    (
        "src/mako/benchmarks/sto/Interface.hh",
        "counter enable_multiverison get_is_remote isHomeWarehouse sclient set_id set_is_micro \
         set_nshards set_pid set_shard_index set_warehouses txn",
    ),
    ("src/mako/benchmarks/sto/sync_util.hh", "local_replica_id setSingleWatermark"),
    (
        "src/mako/lib/common.h",
        "ADVANCER_MARKER_NUM EXTRA_BITS_FOR_VALUE Encode NUM_TABLES_PER_SHARD Node \
         getCurrentTimeMillis",
    ),
    ("src/mako/lib/configuration.h", "shard warehouses"),
    ("src/mako/lib/shardClient.h", "ShardClient stopped transport"),
];

/// Returns everything that would keep the prepared tree from compiling.
pub fn misfits(tree: &Tree, mode: Mode) -> Vec<String> {
    let mut misfits = Vec::new();
    if mode != Mode::Undo && declares_helper_twice(tree) {
        misfits.push(
            "src/deptran/s_main.h: with MAKO_USE_RAFT, it must include raft_main_helper.h instead \
             of declaring the same functions, or Mako itself does not compile"
                .to_owned(),
        );
    }
    if mode == Mode::Failover {
        misfits.extend(NAMES.iter().filter_map(|(path, names)| {
            lacks(tree, path, names).map(|problem| format!("{path}: {problem}"))
        }));
    }
    misfits
}

fn declares_helper_twice(tree: &Tree) -> bool {
    let names_raft = |path| tree.read(path).ok().map(|text| text.contains("raft_main_helper.h"));
    names_raft(startup::PATH) == Some(true) && names_raft("src/deptran/s_main.h") == Some(false)
}

fn lacks(tree: &Tree, path: &str, names: &str) -> Option<String> {
    let text = match tree.read(path) {
        Ok(text) => text,
        Err(error) => return Some(format!("cannot read it: {error}")),
    };
    let tokens = tokenize(&text);
    let is_missing = |name: &&str| !tokens.iter().any(|token| token.spelling == *name);
    let missing: Vec<&str> = names.split(' ').filter(is_missing).collect();
    (!missing.is_empty())
        .then(|| format!("it lacks `{}`, which the library's headers use", missing.join("`, `")))
}
