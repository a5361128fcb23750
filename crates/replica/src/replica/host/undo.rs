//! Whether the host can still remove the transactions that the next takeover drops, and how far that
//! has come.
//!
//! An undo restores the log's state only if the transactions above the cut are the whole difference.
//! Whatever else changes the database first makes it impossible, and the database is then reloaded.

use super::context::{Action, View};
use super::database::Database;
use crate::replica::directive::{Changes, UndoRequest};
use crate::replica::logs::dispatcher::Release;
use crate::replica::output::Severity;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Undo {
    /// The host has no such callback, has not led since the last takeover, or must reload.
    #[default]
    Impossible,
    /// The host was announced with this gain of leadership, and no takeover has followed.
    Possible(Changes),
    /// The takeover has been applied. The host may still be executing.
    Due(UndoRequest),
    /// The notifier has been asked. `is_sufficient` is false if the database needs a reload anyway.
    Running { request: UndoRequest, is_sufficient: bool },
}

impl Undo {
    /// Unless the callback fails, the database will be clean without a reload.
    pub fn is_promising(self) -> bool {
        match self {
            Self::Impossible => false,
            Self::Possible(_) | Self::Due(_) => true,
            Self::Running { is_sufficient, .. } => is_sufficient,
        }
    }

    /// Later leaders may reuse the timestamps above the cut, so their logs must wait.
    pub fn holds_delivery(self) -> bool {
        matches!(self, Self::Due(_) | Self::Running { .. })
    }

    pub fn running(self) -> Option<UndoRequest> {
        match self {
            Self::Running { request, .. } => Some(request),
            Self::Impossible | Self::Possible(_) | Self::Due(_) => None,
        }
    }

    /// Only the first takeover after the host's leadership counts.
    pub fn take_over(&mut self, cut: u64) {
        if let Self::Possible(leadership) = *self {
            *self = Self::Due(UndoRequest { leadership, cut });
        }
    }

    /// A running callback cannot be interrupted, so a load still waits for it.
    pub fn give_up(&mut self) {
        *self = match self.running() {
            Some(request) => Self::Running { request, is_sufficient: false },
            None => Self::Impossible,
        };
    }
}

/// Begins a due undo once no other callback uses the database. Call it at the end of a turn.
pub fn poll(database: &mut Database, view: &View, out: &mut Vec<Action>) {
    let dispatcher = view.dispatcher;
    // A leader without a watermark commits no takeover, and its logs cannot wait for one for ever.
    let is_overtaken = database.awaits_undo()
        && !database.undo().holds_delivery()
        && dispatcher.can_release(Release::Everything)
        && !dispatcher.can_release(Release::OwnLogs);
    if is_overtaken && database.give_up_undo() {
        report_end(database, "another leader has committed logs without a takeover", view, out);
    }
    let is_unused = || !view.claims.is_saving && !view.is_hashing && dispatcher.streams().is_idle();
    if let Some(cut) = database.poll_undo(is_unused) {
        let text = format!("undoing the transactions above timestamp {cut}");
        out.push(Action::Log(Severity::Info, text));
    }
}

/// The undo is no longer awaited. `cause` explains why the database has diverged, if it has.
pub fn report_end(database: &Database, cause: &str, view: &View, out: &mut Vec<Action>) {
    out.push(Action::DrawTimeout);
    if !database.has_lost_logs() {
        let text = "the host has undone its dropped transactions";
        out.push(Action::Log(Severity::Info, text.to_owned()));
    } else if !view.shard.is_leaving {
        let text = format!(
            "the database has diverged, and the host cannot undo that, because {cause}; {}",
            database.remedy()
        );
        out.push(Action::Log(Severity::Warning, text));
    }
}
