//! The bugs that `tests/planted/switch.rs` plants in the library, and the check that must find each.

pub struct Planted {
    /// The value of `MAKO_RAFT_PLANTED`.
    pub bug: &'static str,
    /// Only faults whose name contains this are picked.
    pub fault: &'static str,
    pub has_preferred_leader: bool,
    /// The bug must be found within this many rounds.
    pub rounds: usize,
    /// A part of the message of the check that must fail.
    pub message: &'static str,
}

pub const BUGS: &[Planted] = &[
    Planted {
        bug: "AnnounceBeforeDelivered",
        fault: "kill -9 of the leader",
        has_preferred_leader: false,
        rounds: 12,
        message: "was told that it leads before it had delivered",
    },
    Planted {
        bug: "CallbackByRole",
        fault: "kill -9 of the leader",
        has_preferred_leader: false,
        rounds: 12,
        message: "went to callback",
    },
    Planted {
        bug: "SkipSlotAtNewTerm",
        fault: "kill -9 of the leader",
        has_preferred_leader: false,
        rounds: 4,
        message: "stopped itself",
    },
    Planted {
        bug: "ProposeAgainInNewTerm",
        fault: "SIGSTOP of the leader",
        has_preferred_leader: false,
        rounds: 12,
        message: "stopped itself",
    },
    Planted {
        bug: "DropFragment",
        fault: "SIGSTOP of a follower",
        has_preferred_leader: false,
        rounds: 6,
        message: "stopped itself",
    },
    Planted {
        bug: "LossIsNotTold",
        fault: "leader cut off",
        has_preferred_leader: false,
        rounds: 6,
        message: "waiting for the replicas to converge",
    },
    Planted {
        bug: "GoOnAfterCall",
        fault: "late campaign after a transfer",
        has_preferred_leader: true,
        rounds: 12,
        message: "no fault explains the loss",
    },
    Planted {
        bug: "LetInDuringCampaign",
        fault: "kill -9 of the leader",
        has_preferred_leader: true,
        rounds: 60,
        message: "no fault explains the loss",
    },
];
