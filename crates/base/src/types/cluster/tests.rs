use bytes::Bytes;

use super::*;
use crate::types::control::Control;

fn place() -> Place {
    Place { name: "c".into(), shard: 1, shards: 2 }
}

fn opening() -> Opening {
    Opening { epoch: 3, cut: 5, floor: 9, shards: vec![Participant { lineage: 1, seal: 2 }; 2] }
}

#[test]
fn an_entry_is_not_taken_for_another_control_entry() {
    let release = ClusterEntry::Release { epoch: 3, released: 7, promised: 0 };
    for entry in [ClusterEntry::Join(place()), ClusterEntry::Open(opening()), release] {
        let control = Control::Cluster(entry);
        assert_eq!(Control::decode(&control.encode()).unwrap(), control);
        assert!(Control::decode(&[control.encode(), vec![0]].concat()).is_err());
    }
}

#[test]
fn a_message_survives_its_bytes_and_no_other_length_does() {
    let leader = ShardMember::new("p1", "10.0.0.1", 7);
    let report = ShardReport {
        opening: opening(),
        seal: Some(Seal { watermark: 1, highest: 2, released: 3 }),
        leader: leader.clone(),
        regions: vec!["p1".into(), "p2".into()],
        requested_region: Some("p2".into()),
        backup: BackupStage::Ready,
        ..ShardReport::default()
    };
    let hello =
        ClusterMessage::Hello(Hello { place: place(), voters: vec![leader], identity: None });
    for message in [
        hello,
        ClusterMessage::Subscribe(true),
        ClusterMessage::OpenChannel(ChannelRequest {
            from: place(),
            lineage: 1,
            to_shard: 2,
            epoch: 3,
            tag: 4,
        }),
        ClusterMessage::Refusal("why".into()),
        ClusterMessage::Report(report.into()),
    ] {
        let bytes = Bytes::from(message.encode());
        assert!((0..bytes.len()).all(|end| ClusterMessage::decode(bytes.slice(..end)).is_err()));
        assert!(ClusterMessage::decode([&bytes[..], &[0]].concat().into()).is_err());
        assert_eq!(ClusterMessage::decode(bytes), Ok(message));
    }
}

#[test]
fn a_name_cannot_forge_a_line_of_the_log() {
    let hello = Hello {
        place: Place { name: "a\nb".into(), ..place() },
        voters: Vec::new(),
        identity: None,
    };
    let bytes = ClusterMessage::Hello(hello).encode().into();
    assert_eq!(ClusterMessage::decode(bytes), Err("a name that is not text"));
}
