//! Reduces a transaction to what others can have caused or observed.

use crate::anomaly::{Anomaly, AnomalyKind};
use crate::history::{Key, Operation, Purpose, Seen, Transaction};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Write {
    Append { digest: u16 },
    Delete,
}

/// All that a transaction has done with one key.
#[derive(Clone, Copy)]
pub struct Access {
    pub key: Key,
    /// The result of its first read.
    pub seen: Seen,
    pub is_scanned: bool,
    /// Its last write.
    pub write: Option<Write>,
}

/// Fails if the transaction contradicts itself.
pub fn of(transaction: &Transaction) -> Result<Vec<Access>, Anomaly> {
    let id = transaction.id;
    let mut accesses: Vec<Access> = Vec::with_capacity(transaction.operations.len());
    for &operation in &transaction.operations {
        let earlier = accesses.iter_mut().find(|it| it.key == operation.key());
        match (operation, earlier) {
            (Operation::MalformedScan(key), _) => {
                let text = format!("{id} has got rows that do not fit its scan from {key}");
                return Err(Anomaly::new(AnomalyKind::MalformedScan, text, [transaction]));
            }
            (Operation::Get(key, seen) | Operation::Scan(key, seen), None) => {
                let is_scanned = matches!(operation, Operation::Scan(..));
                accesses.push(Access { key, seen, is_scanned, write: None });
            }
            (Operation::Get(key, seen) | Operation::Scan(key, seen), Some(access)) => {
                let agrees = match access.write {
                    None => seen == access.seen,
                    Some(Write::Append { digest }) => seen == Seen::List { writer: id, digest },
                    Some(Write::Delete) => matches!(seen, Seen::Absent { .. }),
                };
                if !agrees {
                    let text = format!("{id} has read {seen} at {key}, unlike its earlier steps");
                    return Err(Anomaly::new(AnomalyKind::Internal, text, [transaction]));
                }
            }
            (Operation::Append(_, digest), Some(access)) => {
                access.write = Some(Write::Append { digest });
            }
            (Operation::Delete(_), Some(access)) => access.write = Some(Write::Delete),
            (Operation::Append(key, _) | Operation::Delete(key), None) => {
                panic!("{id} writes {key} without reading it, so its order cannot be inferred")
            }
        }
    }
    if transaction.purpose == Purpose::Throws {
        for access in &mut accesses {
            access.write = None;
        }
    }
    Ok(accesses)
}

/// What the transaction leaves in this key if it commits.
pub fn last_write(transaction: &Transaction, key: Key) -> Option<Write> {
    transaction.operations.iter().rev().find_map(|operation| match *operation {
        Operation::Append(written, digest) if written == key => Some(Write::Append { digest }),
        Operation::Delete(written) if written == key => Some(Write::Delete),
        _ => None,
    })
}
