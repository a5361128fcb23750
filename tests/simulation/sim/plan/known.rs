//! The situations in which the library is known to fail a check. Ordinary seeds avoid them, and
//! `--with NAME` allows one. Each has a test that expects the failure, except T5, with which no
//! seed has failed.

table! {
    pub enum Known {
        /// A replica is taken away while a link between two running voters is broken.
        T1 "T1",
        /// The same while a link to another shard is broken.
        T2 "T2",
        /// The same just after a burst that the followers cannot replay in time.
        T3 "T3",
        /// A link between two shards stays broken.
        T4 "T4",
        /// A machine that attracts leadership fails again and again.
        T5 "T5",
        /// Such a machine keeps losing its large frames.
        T6 "T6",
        /// The only other usable database is on a drained replica.
        T8 "T8",
        /// A majority returns from old copies that are older than another replica's data.
        H1 "H1",
        /// A shard of a cluster returns from old copies within a second.
        H3 "H3",
        /// A leader on disk waits for a faulty member, and followers without a disk keep its entries.
        M1 "M1",
    }
}
