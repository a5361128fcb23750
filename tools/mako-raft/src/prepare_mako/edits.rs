//! The edits of Mako's sources for failover. `README.md` gives the reason for each.
//!
//! A fingerprint is that of the edited function or class. To support another version, review that
//! code, make its edits by hand, and add the fingerprint that the command then reports.

use super::place::Anchor::{self, After, AfterIncludes, Before};
use super::place::Check::{AtMostOnce, Known, Once};
use super::place::Edit::{self, Inline, Insert, Replace};
use super::place::Place;
use super::startup;

/// Each file with its places.
pub type Sources<'a> = &'a [(&'a str, &'a [Place])];

pub const DBTEST_FILE: &str = "src/mako/benchmarks/dbtest.cc";

pub const SOURCES: Sources = &[
    ("src/mako/benchmarks/common2.h", COMMON_DEFINITIONS),
    (DBTEST_FILE, DBTEST),
    ("src/mako/benchmarks/mbta_wrapper.hh", WRAPPER_DEFINITIONS),
    ("src/mako/benchmarks/sto/MassTrans.hh", &[DELETION]),
    ("src/mako/benchmarks/sto/Transaction.cc", PENDING_BATCH),
    ("src/mako/benchmarks/sto/Transaction.hh", &[TRANSACTION_TIMESTAMP]),
    ("src/mako/benchmarks/sto/multiversion.hh", RECLAIM),
    ("src/mako/benchmarks/sto/sync_util.hh", &[CLOCK_DECLARATION]),
    ("src/mako/benchmarks/sync_util_init.cc", &[CLOCK_DEFINITION]),
    ("src/mako/benchmarks/tpcc.cc", TPCC),
    ("src/mako/lib/common.h", &[ROW_TIMESTAMP]),
    ("src/mako/lib/shardClient.cc", &[STOPPED_CLIENT]),
    ("src/mako/masstree/kvthread.cc", &[RCU]),
    ("src/mako/masstree/masstree_get.hh", &[DELETED_LAYER]),
    ("src/mako/masstree/masstree_remove.hh", REMOVAL),
    ("src/mako/masstree/masstree_scan.hh", &[REVERSE_SCAN]),
    ("src/mako/masstree/masstree_struct.hh", EMPTY_NODES),
    ("src/mako/masstree/nodeversion.hh", &[TRY_LOCK, SINGLE_THREADED_TRY_LOCK]),
];

const fn insert(at: Anchor, code: &'static str) -> Edit {
    Insert { at, code, variants: &[] }
}

macro_rules! inline {
    ($check:ident, $name:literal) => {
        Place { scope: None, edits: &[Inline($name)], check: $check($name) }
    };
}

macro_rules! replace {
    ($scope:expr, $old:literal, $new:literal) => {
        Place { scope: $scope, edits: &[Replace { old: &[$old], new: $new }], check: Once($new) }
    };
}

const COMMON_DEFINITIONS: &[Place] = &[
    inline!(Once, "int isNoops"),
    inline!(Once, "*start_workers_tpcc"),
    inline!(AtMostOnce, "*start_workers_tpcc_shard"),
    inline!(Once, "void modeMonitorRun"),
    inline!(Once, "void modeMonitor"),
    inline!(Once, "::replay_thread_wrapper_db"),
];

const WRAPPER_DEFINITIONS: &[Place] =
    &[inline!(Once, "mbta_wrapper::thr_arena"), inline!(Once, "mbta_ordered_index::arena")];

const DBTEST: &[Place] = &[
    startup::SHUTDOWN,
    Place {
        scope: None,
        edits: &[Insert {
            at: After("#include <mako.hh>"),
            code: "#ifdef MAKO_USE_RAFT\n#include <mako_raft/dbtest.h>\n#endif",
            variants: &["#include <mako_raft/dbtest.h>"],
        }],
        check: Once("#include <mako_raft/dbtest.h>"),
    },
    Place {
        scope: Some("main"),
        edits: &[Insert {
            at: Before("init_env"),
            code: "#ifdef MAKO_USE_RAFT\n\
                   if (is_replicated) {\n  \
                     if (const auto status = mako_raft::run_dbtest(mako_raft::kTimed)) return *status;\n\
                   }\n\
                   #endif",
            variants: &[
                "#ifdef MAKO_USE_RAFT\n\
                 if (is_replicated) {\n\
                 if (const auto status = mako_raft::run_dbtest(mako_raft::kTimed)) { return *status; }\n\
                 }\n\
                 #endif",
                "if (is_replicated) return mako_raft::run_dbtest();",
                "if (is_replicated) { return mako_raft::run_dbtest(); }",
            ],
        }],
        check: Once("run_dbtest"),
    },
];

const TPCC: &[Place] = &[
    replace!(None, "g_new_order_fast_id_gen = 1;", "g_new_order_fast_id_gen = 0;"),
    replace!(
        Some("tpcc_worker::txn_payment"),
        "ts = GetCurrentTimeMillis();",
        "ts = (1u << 31) + sync_util::sync_logger::local_replica_id;"
    ),
];

const STOPPED_CLIENT: Place = Place {
    scope: Some("ShardClient::stop"),
    edits: &[Insert {
        at: After("{"),
        code: "if (stopped) { return; }",
        variants: &["if (stopped) return;"],
    }],
    check: Once("if (stopped)"),
};

const PENDING_BATCH: &[Place] = &[
    Place {
        scope: None,
        edits: &[Insert {
            at: AfterIncludes,
            code: "thread_local StringAllocator* pending_batch;",
            variants: &["thread_local StringAllocator* pending_batch = nullptr;"],
        }],
        check: Once("StringAllocator* pending_batch"),
    },
    Place {
        scope: Some("Transaction::serialize_util"),
        edits: &[insert(After("instance ="), "pending_batch = instance.get();")],
        check: Once("pending_batch"),
    },
];

const ROW_TIMESTAMP: Place = Place {
    scope: Some("struct Node"),
    edits: &[Replace {
        old: &["uint32_t timestamp;", "uint64_t timestamp;", "std::uint64_t timestamp : 48;"],
        new: "uint64_t timestamp : 48;",
    }],
    check: Known(&[0xc09a_e897_4b90_0659]),
};

const TRANSACTION_TIMESTAMP: Place = replace!(None, "uint32_t tid_unique_", "uint64_t tid_unique_");

const CLOCK_DECLARATION: Place = replace!(None, "int local_replica_id", "int64_t local_replica_id");

const CLOCK_DEFINITION: Place = replace!(
    None,
    "int sync_util::sync_logger::local_replica_id",
    "int64_t sync_util::sync_logger::local_replica_id"
);

const RECLAIM: &[Place] = &[
    Place {
        scope: Some("class MultiVersionValue"),
        edits: &[Insert {
            at: After("public:"),
            code: "static inline void (*reclaim)(versioned_str_struct*, mako::Node*) = nullptr;",
            variants: &["inline static void (*reclaim)(versioned_str_struct*, mako::Node*) = 0;"],
        }],
        check: Once("void (*reclaim)"),
    },
    Place {
        scope: Some("mvInstall"),
        edits: &[
            Replace { old: &["reclaim != nullptr"], new: "reclaim" },
            Insert {
                at: Before("lazyReclaim"),
                code: "if (reclaim) reclaim(e, header); else",
                variants: &[
                    "if (reclaim) reclaim(e, header);",
                    "if (reclaim) { reclaim(e, header); }",
                ],
            },
        ],
        check: Known(&[0xe8c2_0739_b232_e6cc]),
    },
];

const DELETION: Place = Place {
    scope: Some("install"),
    edits: &[insert(After("set_length"), "TransactionTid::inc_nonopaque_version(e->version());")],
    check: Known(&[0xaf74_1eb5_f9ec_d37e]),
};

const EMPTY_NODES: &[Place] = &[
    Place {
        scope: Some("internode<P>::stable_last_key_compare"),
        edits: &[Replace {
            old: &[
                "cmp = compare_key(k, size() - 1)",
                "n = size(); int cmp = n ? compare_key(k, n - 1) : 1",
            ],
            new: "n = size(), cmp = n ? compare_key(k, n - 1) : 1",
        }],
        check: Known(&[0x2993_c5bf_eb82_8bfe]),
    },
    Place {
        scope: Some("leaf<P>::stable_last_key_compare"),
        edits: &[Replace {
            old: &["[perm.size() - 1]"],
            new: "[perm.size() ? perm.size() - 1 : 0]",
        }],
        check: Known(&[0x2fbc_29d6_ce93_9ffe]),
    },
];

const RCU: Place = Place {
    scope: Some("threadinfo::hard_rcu_quiesce"),
    edits: &[
        Replace {
            old: &["else if (lb->epoch_ <", "else if (lb->epoch_ >=", "if (lb->epoch_ <"],
            new: "if (lb->epoch_ >=",
        },
        insert(After("++lb"), "le = &lg->e_[lg->tail_];"),
        Replace { old: &["lg->tail_;"], new: "lg->tail_ = 0;" },
    ],
    check: Known(&[0xd5fd_991b_3cd2_9c49, 0xa205_0e09_1959_645c]),
};

const DELETED_LAYER: Place = Place {
    scope: Some("tcursor<P>::find_locked"),
    edits: &[insert(Before("unshift_all"), "n_->unlock();")],
    check: Known(&[0x2719_89d2_ad8f_b33e]),
};

const REVERSE_SCAN: Place = Place {
    scope: Some("scanstackelt<P>::find_next"),
    edits: &[Insert {
        at: After("helper.advance"),
        code: "if (!n_) helper.found();",
        variants: &["if (!n_) { helper.found(); }", "helper.found();"],
    }],
    check: Known(&[0x79f7_aaa7_581a_05fd]),
};

const TRY_LOCK: Place = Place {
    scope: Some("class nodeversion"),
    edits: &[insert(
        After("P::value_type"),
        "bool try_lock() { value_type x = v_; \
         return !(x & P::lock_bit) && bool_cmpxchg(&v_, x, x | P::lock_bit); }",
    )],
    check: Known(&[0xac8e_baee_7a6c_d501]),
};

const SINGLE_THREADED_TRY_LOCK: Place = Place {
    scope: Some("class singlethreaded_nodeversion"),
    edits: &[Insert {
        at: After("P::value_type"),
        code: "bool try_lock() { return true; }",
        variants: &["bool try_lock() const { return true; }"],
    }],
    check: Once("try_lock"),
};

const REMOVAL: &[Place] = &[
    Place {
        scope: Some("tcursor<P>::gc_layer"),
        edits: &[
            Insert {
                at: Before("make_layer_root"),
                code: "if (!child->try_lock()) { in->unlock(); continue; }",
                variants: &[
                    "if (!child->try_lock()) { continue; }",
                    "if (!child->try_lock()) continue;",
                ],
            },
            insert(After("mark_split"), "child->unlock();"),
        ],
        check: Known(&[0x9fa8_e612_806d_e206]),
    },
    Place {
        scope: Some("gc_layer_rcu_callback<P>::make"),
        edits: &[
            insert(After("{"), "typename node_base<P>::nodeversion_type v;"),
            insert(
                After("nodeversion_type v"),
                "root = root->reach_leaf(typename node_base<P>::key_type(\"\", 0), v, ti);",
            ),
        ],
        check: Known(&[0x1ded_91a6_81f6_e098]),
    },
    Place {
        scope: Some("tcursor<P>::collapse"),
        edits: &[insert(Before("mark_deleted"), "n->child_[0] = 0;")],
        check: Known(&[0x3c9f_03b4_1003_c647]),
    },
];
