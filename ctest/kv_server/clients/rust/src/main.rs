//! `kv-redis-rs HOST PORT`: a stock cluster client, as described in `test_clients.py`.

use std::error::Error;

use redis::cluster::ClusterClient;

fn main() -> Result<(), Box<dyn Error>> {
    let address = std::env::args().skip(1).collect::<Vec<_>>().join(":");
    let mut connection = ClusterClient::new([format!("redis://{address}")])?.get_connection()?;
    for line in std::io::stdin().lines() {
        let line = line?;
        let words: Vec<&str> = line.split(' ').collect();
        match redis::cmd(words[0]).arg(&words[1..]).query::<Option<String>>(&mut connection) {
            Ok(reply) => println!("{}", reply.as_deref().unwrap_or("null")),
            Err(error) => println!("error: {}", error.to_string().replace('\n', " ")),
        }
    }
    Ok(())
}
