//! A DNS server whose records lag behind the pods, as those of a real cluster do.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::Instant;

const HEADER_BYTES: usize = 12;
const TYPE_A: [u8; 2] = [0, 1];

/// A name, its address, and from when on that is served.
type Record = (String, Ipv4Addr, Instant);

pub struct Dns(Arc<Mutex<Vec<Record>>>);

impl Dns {
    /// Serves until the driver ends.
    pub fn start(address: Ipv4Addr) -> Self {
        let socket = UdpSocket::bind((address, 53)).unwrap();
        let records = Arc::<Mutex<Vec<Record>>>::default();
        let served = records.clone();
        std::thread::spawn(move || loop {
            let mut query = [0; 512];
            let (length, client) = socket.recv_from(&mut query).unwrap();
            if let Some(answer) = answer(&query[..length], &served.lock().unwrap()) {
                // The pod may be gone.
                let _ = socket.send_to(&answer, client);
            }
        });
        Self(records)
    }

    /// The former record of the name is served until `from`.
    pub fn publish(&self, name: String, address: Ipv4Addr, from: Instant) {
        self.0.lock().unwrap().push((name, address, from));
    }
}

fn answer(query: &[u8], records: &[Record]) -> Option<Vec<u8>> {
    let (mut labels, mut at) = (Vec::new(), HEADER_BYTES);
    while let length @ 1.. = usize::from(*query.get(at)?) {
        labels.push(str::from_utf8(query.get(at + 1..at + 1 + length)?).ok()?);
        at += 1 + length;
    }
    let (question, name) = (query.get(HEADER_BYTES..at + 5)?, labels.join("."));
    let record = records.iter().rfind(|(its, _, from)| *its == name && *from <= Instant::now());
    let address = record.filter(|_| query[at + 1..at + 3] == TYPE_A).map(|(_, it, _)| it);
    let code = if record.is_some() { 0 } else { 3 };
    let counts = [0, 1, 0, address.is_some().into(), 0, 0, 0, 0];
    let mut answer = [&query[..2], &[0x85, 0x80 | code], &counts, question].concat();
    if let Some(address) = address {
        // A pointer to the question's name, type A, class IN, a lifetime of 0 and four bytes.
        answer.extend([0xc0, HEADER_BYTES as u8, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
        answer.extend(address.octets());
    }
    Some(answer)
}
