//! The results of a test of a host.

use std::fmt;

/// What a host that has passed [`super::test_host`] has been tested for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Coverage {
    /// Its databases were compared. Otherwise only its responses were.
    pub has_digest: bool,
    /// It was saved and loaded.
    pub has_snapshots: bool,
    /// It was restarted.
    pub has_own_files: bool,
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.has_digest {
            "the host's responses and digests were the same in every run"
        } else {
            "the host's responses were the same in every run, but the test was partial, because \
             the host has no digest"
        })
    }
}

/// The run in which a fault has appeared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stage {
    /// The first, with which the others are compared.
    FirstRun,
    /// The same again, after a second.
    Repetition,
    /// With several logs in a batch.
    Batches,
    /// With restarts on the host's own files.
    Restart,
    /// With saves that a new host loads.
    Load,
    /// With saves that are loaded after later logs have been applied.
    LoadOverNewerState,
}

impl Stage {
    fn advice(self) -> &'static str {
        match self {
            Self::FirstRun => "No callback may fail, so reject a bad request in its response",
            Self::Repetition => {
                "The same logs were applied to a new host, so look for a clock, a random number, an \
                 address or the order of a hash map"
            }
            Self::Batches => {
                "The logs were applied in batches, so look for a result that depends on where a \
                 batch ends, or on an earlier digest"
            }
            Self::Restart => {
                "The host was restarted on its files, so look for a slot that is committed apart \
                 from its data, or for state that is only in memory"
            }
            Self::Load => {
                "A new host has loaded that save, so look for state that is not saved or loaded, \
                 or not captured"
            }
            Self::LoadOverNewerState => {
                "A host with later logs has loaded that save, so look for state that load keeps"
            }
        }
    }
}

/// What [`super::test_host`] has found. Its text names the log or save, and the likely cause.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct HostFault {
    /// The run in which it has appeared.
    pub stage: Stage,
    /// The index of the log whose response differs or that has failed. For a digest, the last log
    /// before it.
    pub log: Option<usize>,
    text: String,
}

impl HostFault {
    pub(super) fn new(stage: Stage, log: Option<usize>, what: &str) -> Self {
        Self { stage, log, text: format!("{what}. {}", stage.advice()) }
    }

    /// The test cannot run, which is not the host's fault.
    pub(super) fn of_test(text: String) -> Self {
        Self { stage: Stage::FirstRun, log: None, text }
    }
}

impl fmt::Display for HostFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The text alone, because `unwrap` and a test's result print this form.
impl fmt::Debug for HostFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for HostFault {}

/// The start of a log or a response, on one line.
pub(super) fn quote(bytes: &[u8]) -> String {
    const BYTES_MAX: usize = 120;
    let rest = if bytes.len() > BYTES_MAX { "..." } else { "" };
    format!("\"{}\"{rest}", bytes[..bytes.len().min(BYTES_MAX)].escape_ascii())
}
