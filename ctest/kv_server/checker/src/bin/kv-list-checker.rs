//! Reads a history of `list_history.py` from the file in its argument, and exits with 1 unless it
//! is strictly serializable. A line is one transaction:
//!
//! ```text
//! ID ordinary|final CALL_TIME RETURN_TIME|refused|unknown STEP...
//! ```
//!
//! A step is `KEY:absent`, `KEY:get:WRITER:DIGEST` or `KEY:append:DIGEST`, and a key is
//! `SHARD:GROUP:SLOT`.

use std::error::Error;
use std::process::ExitCode;

use serializability::{Key, Operation, Outcome, Purpose, Seen, Transaction, TransactionId};

type Parsed<T> = Result<T, Box<dyn Error>>;

fn parse_id(text: &str) -> Parsed<TransactionId> {
    Ok(TransactionId { recorder: 0, attempt: text.parse()? })
}

fn parse_step(text: &str) -> Parsed<Operation> {
    let fields: Vec<&str> = text.split(':').collect();
    let [shard, group, slot, access @ ..] = &fields[..] else {
        return Err(format!("expected a key in {text:?}").into());
    };
    let key = Key { shard: shard.parse()?, group: group.parse()?, slot: slot.parse()? };
    Ok(match access {
        // Nothing is deleted, so there is only one phase.
        ["absent"] => Operation::Get(key, Seen::Absent { phase: 0 }),
        ["get", writer, digest] => {
            Operation::Get(key, Seen::List { writer: parse_id(writer)?, digest: digest.parse()? })
        }
        ["append", digest] => Operation::Append(key, digest.parse()?),
        _ => return Err(format!("expected absent, get or append in {text:?}").into()),
    })
}

fn parse_transaction(line: &str) -> Parsed<Transaction> {
    let words: Vec<&str> = line.split(' ').collect();
    let [id, purpose @ ("ordinary" | "final"), called, outcome, steps @ ..] = &words[..] else {
        return Err(format!("expected an id, a purpose and two times in {line:?}").into());
    };
    Ok(Transaction {
        id: parse_id(id)?,
        invoked_ns: called.parse()?,
        outcome: match *outcome {
            "refused" => Outcome::Dropped,
            "unknown" => Outcome::Unknown,
            time => Outcome::Durable { completed_ns: time.parse()? },
        },
        purpose: if *purpose == "final" { Purpose::FinalRead } else { Purpose::Ordinary },
        operations: steps.iter().copied().map(parse_step).collect::<Parsed<_>>()?,
    })
}

fn read_history() -> Parsed<Vec<Transaction>> {
    let path = std::env::args().nth(1).ok_or("expected the name of a file")?;
    std::fs::read_to_string(path)?.lines().map(parse_transaction).collect()
}

fn main() -> ExitCode {
    match read_history().map(serializability::check) {
        Ok(Ok(counts)) => {
            println!(
                "{} answered, of which {} write to both shards and {} only read; {} refused; \
                 {} unknown, of which {} have committed",
                counts.durable,
                counts.writing_across_shards,
                counts.read_only,
                counts.dropped,
                counts.unknown,
                counts.unknown_committed
            );
            ExitCode::SUCCESS
        }
        Ok(Err(anomaly)) => {
            println!("{anomaly}");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("cannot read the history: {error}");
            ExitCode::from(2)
        }
    }
}
