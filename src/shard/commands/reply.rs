//! The answer to a command.

use std::io::Read;

use crate::runtime::NoAnswer;
use crate::shard::backup::retained::Answer;
use crate::shard::Error;
use crate::types::members::Verdict;

/// What became of a command. The endpoint gives each variant an HTTP status.
pub(in crate::shard) enum Reply {
    Done,
    /// The bytes that were requested.
    Data(Vec<u8>),
    /// The same for many bytes, with their number if that is known.
    Stream(Option<u64>, Box<dyn Read + Send>),
    /// The command waits for this, and the client must repeat it.
    Pending(String),
    Malformed(String),
    /// This operator may not give the command.
    Forbidden(String),
    NotFound(String),
    /// Nothing was changed.
    Refused(String),
    /// The replica has stopped.
    Unavailable(String),
    /// The command may have been carried out.
    Unfinished(String),
}

impl From<Result<(), Error>> for Reply {
    fn from(result: Result<(), Error>) -> Self {
        match result {
            Ok(()) => Self::Done,
            Err(Error::Unfinished(text)) => Self::Unfinished(text),
            Err(error) => Self::Refused(error.to_string()),
        }
    }
}

impl From<Result<Answer, String>> for Reply {
    fn from(answer: Result<Answer, String>) -> Self {
        match answer {
            Ok(Answer::Data(bytes)) => Self::Data(bytes),
            Ok(Answer::Stream(length, body)) => Self::Stream(length, body),
            Err(reason) => Self::Refused(reason),
        }
    }
}

impl From<Result<Verdict, NoAnswer>> for Reply {
    fn from(verdict: Result<Verdict, NoAnswer>) -> Self {
        match verdict {
            Ok(Verdict::Done) => Self::Done,
            Ok(Verdict::Pending(what)) => Self::Pending(what),
            Ok(Verdict::Refused(reason)) => Self::Refused(reason),
            Err(NoAnswer::Late | NoAnswer::TakenUp) => {
                Self::Pending("this replica's event loop".to_owned())
            }
            Err(no_answer) => Self::Unavailable(no_answer.to_string()),
        }
    }
}
