use std::error::Error;
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mako_raft::config::Builder;
use mako_raft::{Host, Log, Shard};

#[derive(Default)]
struct Counter(Mutex<i64>);

impl Host for Counter {
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        let Ok(amount) = String::from_utf8_lossy(log.bytes).parse() else {
            return b"not a number".to_vec();
        };
        let mut total = self.0.lock().unwrap();
        *total = total.saturating_add(amount);
        total.to_string().into_bytes()
    }

    fn save(&self, _partition: u32, output: &mut dyn Write) -> io::Result<()> {
        write!(output, "{}", self.0.lock().unwrap())
    }

    fn load(&self, _partition: u32, input: &mut dyn Read) -> io::Result<()> {
        let total = io::read_to_string(input)?.parse().map_err(io::Error::other)?;
        *self.0.lock().unwrap() = total;
        Ok(())
    }
}

const TIMEOUT: Duration = Duration::from_secs(10);

fn execute(shard: &Shard, counter: &Counter, line: &str) -> Result<String, Box<dyn Error>> {
    if let Some(amount) = line.strip_prefix("add ") {
        let receipt = shard.submit(0, amount.as_bytes())?;
        Ok(String::from_utf8(receipt.wait_timeout(TIMEOUT)?.response)?)
    } else if line == "get" {
        shard.read_barrier(TIMEOUT).wait()?;
        Ok(counter.0.lock().unwrap().to_string())
    } else if line == "init" {
        shard.init(TIMEOUT)?;
        Ok("created the shard".to_owned())
    } else {
        Err("type `add NUMBER`, `get` or `init`".into())
    }
}

fn serve(name: &str, addresses: [&str; 3]) -> Result<(), Box<dyn Error>> {
    let configuration = Builder::new(name)
        .member("a", addresses[0])
        .member("b", addresses[1])
        .member("c", addresses[2])
        .data_dir(format!("data/{name}"))
        .build()?;
    let counter = Arc::new(Counter::default());
    let shard = Shard::launch(configuration, counter.clone())?;
    println!("replica {name} has started");
    for line in io::stdin().lines() {
        match execute(&shard, &counter, line?.trim()) {
            Ok(answer) => println!("{answer}"),
            Err(error) => println!("error: {error}"),
        }
    }
    Ok(shard.shutdown()?)
}

fn main() -> Result<(), Box<dyn Error>> {
    let name = std::env::args().nth(1).ok_or("usage: counter a|b|c")?;
    serve(&name, ["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"])
}

#[test]
fn every_replica_gets_the_same_total() {
    let logs = [(0, "5"), (0, "five"), (0, "-2"), (0, "40")];
    println!("{}", mako_raft::test_host(|_| Ok(Counter::default()), &logs).unwrap());
}
