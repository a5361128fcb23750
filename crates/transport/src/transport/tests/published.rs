//! Published texts, within a shard.

use super::*;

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
