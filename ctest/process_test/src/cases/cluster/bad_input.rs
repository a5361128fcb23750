//! Invalid arguments, files, pointers and peers.

use std::io::Write as _;
use std::net::{TcpListener, TcpStream};

use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use super::{ALL, LOG_BYTES, SECOND};
use crate::node::{Cluster, Shape};

cases! {
    bad_input,
    bad_files,
    garbage_on_the_peer_port,
    occupied_port,
}

fn bad_input() {
    // Any other host would have to step down after the first dropped log.
    let settings = "on_step_down: saves_as_leader".to_owned();
    let cluster = Cluster::start(Shape { settings, ..Shape::default() });
    cluster[0].expect("bad_submits", "-1");
    cluster[0].expect(&cluster.setup_command(0), "refused");
    assert_ne!(cluster[0].ask("setup2 0 0"), "0", "a second setup2 succeeded");
    cluster.submit_all(0, 200, LOG_BYTES);
    cluster.await_calls(ALL, 200);
    for text in
        ["length of a log is -1", "4000000000", "is empty; ignored", "send_no_ops_for_mark: "]
    {
        cluster[0].await_log(text, 10 * SECOND);
    }
    // A follower refuses these.
    cluster[1].run("submit 0 50 300");
    assert_eq!(cluster.shut_down_and_check(ALL)[0].total(), 3 * 200);
}

fn bad_files() {
    let mut cluster = Cluster::new(Shape::default());
    cluster[0].spawn();
    let (node, directory) = (&cluster[0], cluster.directory().display());
    let good = cluster.topology_file().display().to_string();
    let file = |name, text| cluster.directory().write(name, text).display().to_string();
    let port_zero = "site:\n  server:\n    - [\"a:0\"]\nprocess:\n  a: localhost\n";
    for (arguments, expected) in [
        (format!("-f {directory}/missing.yml -P localhost"), "missing.yml"),
        (format!("-f {directory} -P localhost"), "yml"),
        (format!("-f {} -P localhost", file("broken.yml", "site: [unclosed\n")), "broken.yml"),
        (format!("-f {} -P localhost", file("empty.yml", "")), "site"),
        (format!("-f {good} -P nobody"), "nobody"),
        (format!("-f {good} --unheard-of"), "--unheard-of"),
        ("-f".to_owned(), "-f"),
        (String::new(), "-f"),
        (format!("-f {}", file("port.yml", port_zero)), "port.yml"),
        (format!("-f {good} -f {}", file("key.yml", "raft:\n  tick_mss: 10\n")), "tick_ms"),
        (format!("-f {good} -f {}", file("value.yml", "raft:\n  tick_ms: soon\n")), "value.yml"),
    ] {
        let before = node.log().len();
        node.expect(format!("setup {arguments}").trim_end(), "refused");
        let message = &node.log()[before..];
        assert!(message.contains(expected), "setup {arguments}: no {expected:?} in {message:?}");
    }
    node.expect(&format!("hosts {directory}/missing.yml"), "hosts");
    node.expect(&format!("hosts {}", file("nohosts.yml", "site: {}\n")), "hosts");

    // The failures leave no state behind.
    node.expect(&cluster.setup_command(0), "sites s102 s101 s100");
    node.run("elections_on");
    cluster.shut_down(&[0]);
}

fn garbage_on_the_peer_port() {
    let mut cluster = Cluster::start(Shape::default());
    let mut random = SmallRng::seed_from_u64(20_260_101);
    let mut idle_connections = Vec::new();
    for round in 0..100 {
        let send = |bytes: &[u8]| {
            let address = (cluster.address(round % 3), cluster.port(round % 3));
            // The replica may reset the connection at any time.
            let mut stream = TcpStream::connect(address).ok()?;
            let _ = stream.write_all(bytes);
            Some(stream)
        };
        let mut bytes = vec![0; random.gen_range(1..=5_000)];
        random.fill(&mut bytes[..]);
        let header = bytes.len().min(64);
        match round % 4 {
            // Every length field is huge.
            0 => bytes[..header].fill(0xff),
            1 => bytes = b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(),
            _ => {}
        }
        send(&bytes);
        idle_connections.extend([send(b"M"), send(b""), send(b"")].into_iter().flatten());
    }
    assert!(!idle_connections.is_empty(), "the test did not reach the peer ports");
    cluster.submit_all(0, 300, LOG_BYTES);
    cluster.await_calls(ALL, 300);
    cluster[0].expect("elections", "[1]");

    // The idle connections do not keep a restarted replica out.
    cluster[2].kill();
    cluster.launch(2);
    cluster.await_calls(&[2], 300);
    drop(idle_connections);
    for &i in ALL {
        assert!(cluster[i].log().len() < 400 * 1024, "{} logs too much", cluster[i].name());
    }
    cluster.shut_down_and_check(ALL);
}

fn occupied_port() {
    let mut cluster = Cluster::new(Shape::default());
    let listener = TcpListener::bind((cluster.address(0), cluster.port(0))).unwrap();
    cluster[0].spawn();
    cluster[0].expect(&cluster.setup_command(0), "sites s102 s101 s100");
    cluster[0].run("register return both 3");
    assert_ne!(cluster[0].ask("setup2 0 0"), "0", "setup2 succeeded on an occupied port");
    cluster[0].await_log(&cluster.port(0).to_string(), 10 * SECOND);
    cluster.shut_down(&[0]);

    drop(listener);
    cluster.begin_incarnation(0, 0);
    cluster[0].run("elections_on");
    cluster.launch(1);
    cluster.launch(2);
    cluster.await_elections(0, &[1]);
    cluster.shut_down(ALL);
}
