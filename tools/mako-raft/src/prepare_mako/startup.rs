//! The edits of Mako's own startup and shutdown, which both modes make. `README.md` gives the reasons.

use super::cmake::OPTION;
use super::place::Anchor::Before;
use super::place::Check::{AtMostOnce, Once};
use super::place::Edit::{Insert, Replace};
use super::place::Place;
use super::tokens::{definitions, tokenize};

pub const PATH: &str = "src/mako/mako.hh";

/// A target that includes `mako.hh` may not have our include directory.
const DECLARATION: Place = Place {
    scope: None,
    edits: &[Insert {
        at: Before("init_env"),
        code: "#ifdef MAKO_USE_RAFT\n\
               extern \"C\" int mako_raft_declare_sole_executor(const char* election_codes);\n\
               #endif",
        variants: &[],
    }],
    check: Once("int mako_raft_declare_sole_executor"),
};

/// In `dbtest.cc`. A tree without that statement needs no edit.
pub const SHUTDOWN: Place = Place {
    scope: None,
    edits: &[Replace { old: &["delete db;"], new: "{ /* Detached threads may still use db. */ }" }],
    check: AtMostOnce("delete db;"),
};

const DEFAULT_CODES: &str = "#ifdef MAKO_USE_RAFT\n\
                             mako_raft_declare_sole_executor(nullptr);\n\
                             #endif";
const NO_CODES: &str = "#ifdef MAKO_USE_RAFT\n\
     mako_raft_declare_sole_executor(\"{first: null, gained: null, lost: null}\");\n\
     #endif";

/// The other call is replaced, because a merge can change the election callback.
macro_rules! call {
    ($code:ident, $other:ident) => {
        Place {
            scope: Some("init_env"),
            edits: &[Insert { at: Before("setup("), code: $code, variants: &[$other] }],
            check: Once("mako_raft_declare_sole_executor"),
        }
    };
}

pub fn places(file: &str) -> [Place; 2] {
    if election_callback_knows_raft(file) {
        [DECLARATION, call!(DEFAULT_CODES, NO_CODES)]
    } else {
        [DECLARATION, call!(NO_CODES, DEFAULT_CODES)]
    }
}

/// Any other callback takes the value 0 for the start of a takeover in Paxos.
fn election_callback_knows_raft(file: &str) -> bool {
    let callbacks = definitions(&tokenize(file), "setup_leader_election_callbacks");
    let mut tokens = callbacks.into_iter().flat_map(|range| tokenize(&file[range]));
    tokens.any(|token| token.spelling.starts_with("#if") && token.spelling.contains(OPTION))
}
