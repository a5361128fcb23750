//! Published texts, within a shard.

use std::io::Write;

use super::hostile::{hello, read, stranger};
use super::*;
use crate::transport::frame::Decoder;
use crate::transport::handshake::{Greeting, Role, GREETING_BYTES};

fn publish(node: &mut Node, text: &str) {
    node.transport.publish(PublishedText::new(text).unwrap());
}

fn texts(node: &Node) -> Vec<&str> {
    node.transport.published().map(|(_, text)| text.as_str()).collect()
}

#[test]
fn a_text_ends_with_its_link_and_precedes_the_frames_of_the_next() {
    let (mut zero, mut one) = pair(&Shard::new(2));
    publish(&mut zero, "here");
    until("the text", &mut [&mut zero, &mut one], |nodes| texts(nodes[1]) == ["here"]);
    zero.transport.disconnect(ProcessId(1), "a test".to_owned());
    one.transport.disconnect(ProcessId(0), "a test".to_owned());
    assert!(texts(&one).is_empty());
    until("a new link", &mut [&mut zero, &mut one], |nodes| {
        nodes[0].send(1, b"frame");
        !nodes[1].bodies(0).is_empty()
    });
    assert_eq!(texts(&one), ["here"]);
}

#[test]
fn only_a_peer_that_has_offered_to_read_a_text_is_sent_one() {
    for (reads_texts, expected) in [(false, ""), (true, "here")] {
        let shard = Shard::new(2);
        let mut config = shard.config(0);
        config.limits.idle_ms = DEADLINE.as_millis() as u64;
        let mut zero = Node::start(config);
        publish(&mut zero, "here");
        let mut greeting = Greeting { role: Role::Control, ..hello(1, 0) };
        greeting.claims.reads_texts = reads_texts;
        let mut peer = stranger(&shard, 0);
        peer.write_all(&greeting.encode()).unwrap();
        read(&mut zero, &mut peer, GREETING_BYTES);
        assert_eq!(zero.transport.send(ProcessId(1), &frame(b"last", true)), SendOutcome::Queued);

        let (mut decoder, mut has_last) = (Decoder::new(1_024), false);
        decoder.enable_link_frames(None);
        while !has_last {
            let byte = read(&mut zero, &mut peer, 1)[0];
            decoder.feed(&[byte], &mut |_| has_last = true).unwrap();
        }
        assert_eq!(decoder.published().as_str(), expected);
    }
}
