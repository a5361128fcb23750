//! The commands that both the host and the control socket can give.

use crate::config::topology::Role;
use crate::ids::SiteId;
use crate::runtime::{NoAnswer, NotRestored, Runtime};
use crate::shard::report::Comparison;
use crate::shard::{Error, Instance};
use crate::types::digest::CheckProgress;

impl Instance {
    /// Prefers the process of `site` as the leader, or nobody if there is no such site.
    pub fn prefer_site(&self, site: i32) -> Result<(), Error> {
        let configuration = self.live.get();
        let topology = &configuration.topology;
        let id = u16::try_from(site).ok().map(SiteId);
        let process = id.and_then(|id| topology.process_of_site(id)).map(|it| topology.process(it));
        if let Some(id) = id
            && process.is_some_and(|it| it.role == Role::Learner)
        {
            return Err(Error::Invalid(format!(
                "set_preferred_leader: site {site} ({}) belongs to a learner; expected a voting \
                 site, or an id that is in no partition",
                topology.site(id).name
            )));
        }
        let asked = self.runtime.set_preferred(process.map(|process| process.id));
        asked.map_err(|why| unanswered("set_preferred_leader", &self.runtime, why))?;
        match process {
            Some(it) => log::info!("preferred leader: process {}, which runs site {site}", it.name),
            None => log::info!("preferred leader: none (site {site} is in no partition)"),
        }
        Ok(())
    }

    pub fn force_new_cluster(&self) -> Result<(), Error> {
        self.runtime.restore_alone().map_err(|why| match why {
            NotRestored::Refused(reason) => Error::Refused(reason),
            NotRestored::NoAnswer(why) => unanswered("restore_alone", &self.runtime, why),
        })
    }

    /// Lets the replica lead again.
    pub fn cancel_drain(&self) -> Result<(), Error> {
        let answer = self.runtime.ask(|replica| replica.set_drained(false));
        answer.map_err(|why| unanswered("drain", &self.runtime, why))
    }

    /// Lets a halted lineage continue, or a replica that another history has excluded.
    pub fn resume(&self) -> Result<(), Error> {
        let answer = self.runtime.lift_halt();
        answer.map_err(|why| unanswered("resume", &self.runtime, why))?.map_err(Error::Refused)?;
        // The operator may restart the replica next.
        self.live.wait_until_saved();
        Ok(())
    }

    /// Lets a cluster continue although one of its shards has lost data.
    pub fn accept_loss(&self) -> Result<(), Error> {
        let answer = self.runtime.ask(|replica| replica.accept_cluster_loss());
        answer.map_err(|why| unanswered("accept-loss", &self.runtime, why))?.map_err(Error::Refused)
    }

    /// Begins a backup of the cluster, and returns its epoch.
    pub fn request_cluster_backup(&self) -> Result<u64, Error> {
        let answer = self.runtime.ask(|replica| replica.request_cluster_backup());
        answer.map_err(|why| unanswered("the backup", &self.runtime, why))?.map_err(Error::Refused)
    }

    /// Starts a snapshot, whose result appears in the status. With `adopt`, this replica's database
    /// replaces all others.
    pub fn request_snapshot(&self, adopt: bool) -> Result<(), Error> {
        let answer = self.runtime.request_snapshot(adopt);
        answer.map_err(|why| unanswered("snapshot", &self.runtime, why))?.map_err(Error::Refused)
    }

    /// Starts or continues the check with this id. Until it has a result, it says what it waits for.
    pub fn check(&self, id: u64) -> Result<Result<Comparison, String>, Error> {
        if !self.live.has_one_group() {
            let reason = "a check needs a shard whose partitions all have the same voters";
            return Err(Error::Invalid(reason.to_owned()));
        }
        let progress = self.runtime.ask(move |replica| replica.check(id));
        match progress.map_err(|why| unanswered("check", &self.runtime, why))? {
            CheckProgress::Pending(what) => Ok(Err(what)),
            CheckProgress::Failed(reason) => Err(Error::Refused(reason)),
            CheckProgress::Done(result) => {
                Ok(Ok(Comparison::of(&result, &self.live.get().topology)))
            }
        }
    }
}

/// The error for a call that the event loop has not answered.
pub(crate) fn unanswered(call: &str, runtime: &Runtime, why: NoAnswer) -> Error {
    let text = format!("{call}: {why}");
    match (why, runtime.failure()) {
        (_, Some(reason)) => {
            Error::Internal(format!("{call}: the replica stopped itself: {reason}"))
        }
        (NoAnswer::Ended, None) => Error::ShutDown,
        (NoAnswer::TakenUp, None) => Error::Unfinished(text),
        (NoAnswer::Late | NoAnswer::Itself, None) => Error::Refused(text),
    }
}
