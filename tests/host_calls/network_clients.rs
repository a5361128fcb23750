//! The server for Mako's network clients, and a client that knows the wire format from its description only.

use std::assert_matches;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

use harness::address::own_address;
use harness::library::{start_and_lead, with_library, Shard};
use harness::SOON;
use mako_raft::helper::network_client::{open, take_requests, wire, RequestKind};
use mako_raft::helper::{self, HelperError};

const FIRST_PORT: u16 = 10_010;
/// Ids of Mako's tree of August 2025, in the order of its service.
const IDS: [i32; 7] =
    [0x448bbff4, 0x3fc91b8a, 0x53a42839, 0x628fc628, 0x3bbd3d23, 0x3477fa83, 0x536edfc2];
const NEW_ORDER: i32 = IDS[2];

/// A server with so many ports, and nothing left from former tests. Its host.
fn serve(ports: i32) -> String {
    let host = own_address();
    assert_eq!(open(ports, &host), Ok(()));
    for partition in 0..ports {
        for kind in RequestKind::ALL {
            take_requests(kind, partition).unwrap();
        }
    }
    host
}

/// A number of variable length: as many leading ones as bytes follow, then the number, the highest byte first.
fn number(value: i64) -> Vec<u8> {
    let fits = |bytes: &usize| {
        let bits = 7 * bytes - 1;
        (-(1 << bits)..1 << bits).contains(&value)
    };
    let length = (1..=7).find(fits).expect("a number that Mako's clients send");
    let mut bytes = value.to_be_bytes()[8 - length..].to_vec();
    let ones = !(0xff_u8 >> (length - 1));
    bytes[0] = ones | (bytes[0] & (0xff >> length));
    bytes
}

fn list(values: &[i32]) -> Vec<u8> {
    let values: Vec<u8> = values.iter().flat_map(|value| value.to_le_bytes()).collect();
    [number(values.len() as i64 / 4), values].concat()
}

fn wide_list(values: &[i64]) -> Vec<u8> {
    let values: Vec<u8> = values.iter().flat_map(|value| value.to_le_bytes()).collect();
    [number(values.len() as i64 / 8), values].concat()
}

fn request(transaction: i64, procedure: i32, arguments: &[u8]) -> Vec<u8> {
    let body = [&number(transaction), &procedure.to_le_bytes()[..], arguments].concat();
    [&(body.len() as u32).to_le_bytes(), &body[..]].concat()
}

struct Client(TcpStream);

impl Client {
    fn of_partition(host: &str, partition: u16) -> Self {
        let connection = TcpStream::connect((host, FIRST_PORT + partition)).expect("it listens");
        connection.set_read_timeout(Some(SOON)).unwrap();
        Self(connection)
    }

    /// The next answer has to be this transaction's. Its error code.
    fn answer_to(&mut self, transaction: i64) -> u8 {
        let mut length = [0; 4];
        self.0.read_exact(&mut length).expect("an answer");
        let mut body = vec![0; u32::from_le_bytes(length) as usize];
        self.0.read_exact(&mut body).unwrap();
        let code = body.pop().unwrap();
        assert_eq!(body, number(transaction));
        code
    }

    fn call(&mut self, transaction: i64, procedure: i32, arguments: &[u8]) -> u8 {
        self.0.write_all(&request(transaction, procedure, arguments)).unwrap();
        self.answer_to(transaction)
    }

    fn is_disconnected(&mut self) -> bool {
        match self.0.read(&mut [0; 64]) {
            Ok(count) => count == 0,
            Err(error) => error.kind() == ErrorKind::ConnectionReset,
        }
    }
}

#[test]
fn requests_of_each_kind_wait_for_the_host_at_the_partition_of_their_port() {
    with_library(|| {
        let host = serve(2);
        let mut client = Client::of_partition(&host, 1);
        let long: Vec<i32> = (-50_000..50_000).collect();
        for (kind, id) in RequestKind::ALL.into_iter().zip(IDS) {
            let is_wide = matches!(kind, RequestKind::Rmw | RequestKind::Read);
            let arguments = if is_wide { wide_list(&[7, 1 << 40, -1]) } else { list(&[7, -1]) };
            // Transaction ids of one byte, and of many.
            assert_eq!(client.call(1, id, &arguments), 0, "{kind:?}");
            assert_eq!(client.call(1 << 30, id, &number(0)), 0, "{kind:?}");
            let values = if is_wide { vec![7, 1 << 40, -1] } else { vec![7, -1] };
            assert_eq!(take_requests(kind, 1), Ok(vec![values, vec![]]), "{kind:?}");
            assert_eq!(take_requests(kind, 1), Ok(vec![]), "{kind:?}: taken once");
            assert_eq!(take_requests(kind, 0), Ok(vec![]), "{kind:?}: of the other port");
        }
        // Many on their way at once, longer than a turn reads; the answers come in order.
        let all: Vec<u8> =
            (0..20).flat_map(|transaction| request(transaction, NEW_ORDER, &list(&long))).collect();
        client.0.write_all(&all).unwrap();
        assert!((0..20).all(|transaction| client.answer_to(transaction) == 0));
        let taken = take_requests(RequestKind::NewOrder, 1).unwrap();
        assert!(taken.len() == 20 && taken.iter().all(|values| values.len() == long.len()));
        assert_eq!((taken[19][0], taken[19][99_999]), (-50_000, 49_999));
    });
}

#[test]
fn clients_of_october_and_november_2025_are_served() {
    // The ids in network.h at each commit of the fork angad-singh97/luigi-db.
    let trees = [
        ("ca990cca", "4dfdfcb6 1730b76d 41374910 258f2f91 29ef762f 68fdd0bc 297adf69"),
        ("261415a0", "208fed4a 32836534 681e10af 2e16d939 67678197 41630aa2 35e434a8"),
        ("d05f8b2e", "257a17fd 5f804ad9 3f4ecdb5 6cdfdfa2 3a682f73 5d3e6cc4 5bc872c2"),
        ("9b33e360", "669a1fd7 4f41d4b6 6496b84d 10430b25 2777e272 404124e9 6102d27d"),
        ("b362dc08", "5803e914 55a152ee 2515fa94 5b03a8b7 6eaeb656 3586b330 6765e44d"),
    ];
    with_library(|| {
        let mut client = Client::of_partition(&serve(1), 0);
        for (commit, ids) in trees {
            for (kind, id) in RequestKind::ALL.into_iter().zip(ids.split(' ')) {
                let id = i32::from_str_radix(id, 16).unwrap();
                assert_eq!(client.call(1, id, &number(0)), 0, "{kind:?} of {commit}");
                assert_eq!(take_requests(kind, 0), Ok(vec![vec![]]), "{kind:?} of {commit}");
            }
        }
    });
}

#[test]
fn a_refused_request_has_an_error_code_and_the_connection_goes_on() {
    with_library(|| {
        let host = serve(1);
        let mut client = Client::of_partition(&host, 0);
        assert_eq!(client.call(1, i32::MIN, &[]), 0, "a heartbeat");
        assert_eq!(client.call(2, 0x1234, &list(&[1])), 2, "ENOENT");
        for arguments in
            [&[][..], &[5, 0, 0], &[0x7f], &list(&[1, 2])[..8], &[&list(&[1])[..], &[0]].concat()]
        {
            assert_eq!(client.call(3, NEW_ORDER, arguments), 22, "EINVAL: {arguments:?}");
        }
        wire::name_procedure(RequestKind::Payment, 0x1234);
        assert_eq!(client.call(4, 0x1234, &list(&[1])), 0, "a tree with other ids");
        assert_eq!(take_requests(RequestKind::Payment, 0), Ok(vec![vec![1]]));
        assert_eq!(take_requests(RequestKind::NewOrder, 0), Ok(vec![]));
    });
}

#[test]
fn garbage_half_requests_and_clients_that_read_nothing_harm_nobody_else() {
    with_library(|| {
        let host = serve(1);
        let mut good = Client::of_partition(&host, 0);
        for garbage in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0; 4], &[3, 0, 0, 0, 1, 2, 3], &[0xff; 9]]
        {
            let mut client = Client::of_partition(&host, 0);
            client.0.write_all(garbage).unwrap();
            assert!(client.is_disconnected(), "{garbage:?}");
            assert_eq!(good.call(1, NEW_ORDER, &list(&[1])), 0);
        }
        let whole = request(9, NEW_ORDER, &list(&[1, 2, 3]));
        let mut slow = Client::of_partition(&host, 0);
        slow.0.write_all(&whole[..11]).unwrap();
        let mut gone = Client::of_partition(&host, 0);
        gone.0.write_all(&whole[..11]).unwrap();
        gone.0.shutdown(Shutdown::Write).unwrap();
        assert!(gone.is_disconnected());
        // It reads no answers. In the end the server does not read it any more, however often it
        // could.
        let mut deaf = Client::of_partition(&host, 0);
        deaf.0.set_nonblocking(true).unwrap();
        let heartbeat = request(1, i32::MIN, &[]);
        let heartbeats = heartbeat.repeat(10_000);
        let (mut sent_bytes, mut blocked) = (0, 0);
        while blocked < 20 {
            match deaf.0.write(&heartbeats[sent_bytes % heartbeat.len()..]) {
                Ok(count) => (sent_bytes, blocked) = (sent_bytes + count, 0),
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::WouldBlock);
                    blocked += 1;
                }
            }
            assert!(sent_bytes < 256 << 20, "it would take heartbeats for ever");
            assert_eq!(good.call(2, NEW_ORDER, &list(&[2])), 0);
        }
        slow.0.write_all(&whole[11..]).unwrap();
        assert_eq!(slow.answer_to(9), 0, "slow, and served");
        let taken = take_requests(RequestKind::NewOrder, 0).unwrap();
        assert_eq!(taken.iter().filter(|values| **values == [1]).count(), 4);
        assert_eq!(taken.last(), Some(&vec![1, 2, 3]));
    });
}

#[test]
fn silent_clients_keep_nobody_out() {
    with_library(|| {
        let host = serve(1);
        let mut busy = Client::of_partition(&host, 0);
        let mut silent: Vec<Client> = Vec::new();
        for transaction in 0..200 {
            silent.push(Client::of_partition(&host, 0));
            assert_eq!(busy.call(transaction, NEW_ORDER, &list(&[])), 0);
        }
        assert!(silent[0].is_disconnected(), "the one that was silent for longest");
        assert_eq!(silent[199].call(1, NEW_ORDER, &list(&[])), 0);
    });
}

#[test]
fn a_port_in_use_is_named_and_a_shutdown_releases_all_of_them() {
    with_library(|| {
        let host = own_address();
        let other = TcpListener::bind((host.as_str(), FIRST_PORT + 1)).unwrap();
        let taken = open(3, &host);
        let place = format!("{host}:10011");
        assert_matches!(&taken, Err(HelperError::Io(text)) if text.contains(&place));
        let is_free = |port| TcpStream::connect((host.as_str(), port)).is_err();
        assert!(is_free(FIRST_PORT) && is_free(FIRST_PORT + 2), "nothing stays open");
        drop(other);

        assert_eq!(open(3, &host), Ok(()));
        take_requests(RequestKind::Delivery, 2).unwrap();
        assert_matches!(open(3, &host), Err(HelperError::Order(_)), "it runs already");
        let mut client = Client::of_partition(&host, 2);
        assert_eq!(client.call(1, IDS[4], &list(&[5])), 0);
        // Beside a replica, whose shutdown ends both.
        let shard = Shard::new(1, "");
        shard.set_up();
        start_and_lead();
        assert_eq!(helper::shutdown(), Ok(()));
        assert!(client.is_disconnected());
        assert!((FIRST_PORT..FIRST_PORT + 3).all(is_free));
        assert_eq!(take_requests(RequestKind::Delivery, 2), Ok(vec![vec![5]]), "what was accepted");
        assert_eq!(open(1, &host), Ok(()), "a new life");
        assert_eq!(Client::of_partition(&host, 0).call(1, i32::MIN, &[]), 0);
    });
}

#[test]
fn wrong_arguments_are_refused_with_what_would_be_right() {
    with_library(|| {
        for (ports, host, words) in [
            (0, "127.0.0.1", "nthreads is 0; expected 1 to 512"),
            (100_000, "127.0.0.1", "nthreads is 100000"),
            (1, "no-such-host.invalid", "\"no-such-host.invalid\" has no address"),
            (1, "192.0.2.1", "cannot listen on 192.0.2.1:10010"),
        ] {
            let error = open(ports, host).unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
        for partition in [-1, 512] {
            let error = take_requests(RequestKind::Read, partition).unwrap_err().to_string();
            assert!(error.contains(&format!("partition {partition} has no port")), "{error}");
        }
    });
}
