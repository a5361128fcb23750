//! A sequential model of the key-value server, for the linearizability checker of `todc-utils`.
//!
//! Each argument is a file with one history. The program prints those that are not linearizable,
//! and then exits with 1. A line is one atomic operation, and each connection's lines are in the
//! order of its requests:
//!
//! ```text
//! CONNECTION CALL_TIME RETURN_TIME|never STEP...
//! STEP = get|differs|set|append:KEY:VALUE | swap:KEY:EXPECTED:VALUE
//! ```
//!
//! A swap has no effect unless the key has the expected value. A missing key has the empty value.

use std::collections::BTreeMap;
use std::error::Error;
use std::process::ExitCode;

use todc_utils::{Action, History, Specification, WGLChecker};

#[derive(Clone, Debug)]
enum Access {
    Get,
    Set,
    Append,
    Differs,
    Swap(String),
}

#[derive(Clone, Debug)]
struct Step {
    access: Access,
    key: usize,
    value: String,
}

#[derive(Clone, Debug)]
struct Operation {
    connection: u32,
    /// The number of earlier operations on its connection.
    position: u32,
    steps: Vec<Step>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Store {
    values: BTreeMap<usize, String>,
    /// Pipelined requests overlap in time, so only this count keeps them in order.
    executed: BTreeMap<u32, u32>,
}

impl Store {
    fn after(&self, operation: &Operation) -> Option<Self> {
        if self.executed.get(&operation.connection).unwrap_or(&0) != &operation.position {
            return None;
        }
        let mut next = self.clone();
        next.executed.insert(operation.connection, operation.position + 1);
        for step in &operation.steps {
            let value = next.values.entry(step.key).or_default();
            match &step.access {
                Access::Get if *value != step.value => return None,
                Access::Differs if *value == step.value => return None,
                Access::Swap(expected) if value != expected => {}
                Access::Get | Access::Differs => {}
                Access::Set | Access::Swap(_) => value.clone_from(&step.value),
                Access::Append => value.push_str(&step.value),
            }
        }
        Some(next)
    }
}

impl Specification for Store {
    type State = Self;
    type Operation = Operation;

    fn init() -> Self {
        Self::default()
    }

    fn apply(operation: &Operation, state: &Self) -> (bool, Self) {
        let next = state.after(operation);
        (next.is_some(), next.unwrap_or_default())
    }
}

fn parse_step(text: &str) -> Result<Step, Box<dyn Error>> {
    let (access, key, value) = match text.split(':').collect::<Vec<_>>()[..] {
        ["get", key, value] => (Access::Get, key, value),
        ["set", key, value] => (Access::Set, key, value),
        ["append", key, value] => (Access::Append, key, value),
        ["differs", key, value] => (Access::Differs, key, value),
        ["swap", key, expected, value] => (Access::Swap(expected.to_owned()), key, value),
        _ => return Err(format!("expected a step such as get:KEY:VALUE, not {text:?}").into()),
    };
    Ok(Step { access, key: key.parse()?, value: value.to_owned() })
}

fn read_history(path: &str) -> Result<History<Operation>, Box<dyn Error>> {
    let mut positions = BTreeMap::new();
    let mut events = Vec::new();
    for (id, line) in std::fs::read_to_string(path)?.lines().enumerate() {
        let words: Vec<&str> = line.split(' ').collect();
        let [connection, called, returned, steps @ ..] = &words[..] else {
            return Err(format!("expected a connection and two times in {line:?}").into());
        };
        let connection = connection.parse()?;
        let position = *positions.entry(connection).and_modify(|count| *count += 1).or_insert(0);
        let steps = steps.iter().copied().map(parse_step).collect::<Result<_, _>>()?;
        let operation = Operation { connection, position, steps };
        let returned = if *returned == "never" { u64::MAX } else { returned.parse()? };
        events.push((called.parse()?, id, Action::Call(operation.clone())));
        events.push((returned, id, Action::Response(operation)));
    }
    if events.is_empty() {
        return Err("the history is empty".into());
    }
    // Operations that meet at one instant count as concurrent.
    events.sort_by_key(|(time, _, action)| (*time, matches!(action, Action::Response(_))));
    Ok(History::from_actions(events.into_iter().map(|(_, id, action)| (id, action)).collect()))
}

fn main() -> ExitCode {
    let mut status = ExitCode::SUCCESS;
    for path in std::env::args().skip(1) {
        match read_history(&path).map(WGLChecker::<Store>::is_linearizable) {
            Ok(true) => {}
            Ok(false) => {
                println!("{path}");
                status = ExitCode::FAILURE;
            }
            Err(error) => {
                eprintln!("{path}: {error}");
                return ExitCode::from(2);
            }
        }
    }
    status
}
