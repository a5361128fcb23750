//! A new CA that arrives together with its certificate. All CAs here have the same subject.

use super::*;

struct Replica {
    tls: Tls,
    directory: TempDir,
}

impl Replica {
    fn start(ca: &Authority) -> Self {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path(), &ca.pem(), &ca.issue(&["p1"]));
        let (files, overlap) = (files(directory.path()), Duration::from_secs(DAY_S));
        Self { tls: Tls::load_with_overlap(files, subject("p1"), overlap).unwrap(), directory }
    }

    fn receive(&self, trusted: &str, issuer: &Authority) {
        write(self.directory.path(), trusted, &issuer.issue(&["p1"]));
        self.tls.refresh();
    }

    fn connects_to(&self, other: &Self) -> bool {
        let as_client = handshake(&self.tls, &other.tls).is_ok();
        assert_eq!(handshake(&other.tls, &self.tls).is_ok(), as_client);
        as_client
    }

    /// As this replica has it for an established link.
    fn certificate_of(&self, peer: &Self) -> PeerCertificate {
        let [certificate, _] = handshake(&self.tls, &peer.tls).unwrap();
        certificate
    }
}

#[test]
fn a_replica_connects_to_peers_with_either_ca_until_the_overlap_ends() {
    let [old, new, foreign] = ["ca"; 3].map(Authority::new);
    let [first, second, behind, restarted] = [&old, &old, &old, &new].map(Replica::start);
    first.receive(&new.pem(), &new);
    second.receive(&new.pem(), &new);
    let now = UnixTime::now().as_secs();
    // A renewal neither ends nor extends it.
    write(first.directory.path(), &new.pem(), &new.issue(&["p1"]));
    first.tls.refresh_at(time(now + DAY_S / 2));
    assert_eq!([&second, &restarted, &behind].map(|it| first.connects_to(it)), [true; 3]);
    assert!(!first.connects_to(&Replica::start(&foreign)));
    assert_eq!(first.certificate_of(&behind).check_trust(), Ok(()));
    assert!(first.tls.status().warnings[0].contains("the previous CA is still trusted until"));

    // Broken files do not extend it either.
    fs::write(files(first.directory.path()).key, "").unwrap();
    let [link, _] = handshake(&first.tls, &behind.tls).unwrap();
    first.tls.refresh_at(time(now + DAY_S + 1));
    assert_eq!([&second, &restarted, &behind].map(|it| first.connects_to(it)), [true, true, false]);
    assert!(link.check_trust().is_err() && first.tls.status().warnings.is_empty());
}

#[test]
fn a_ca_can_still_be_revoked_at_once() {
    let [old, new, third] = ["ca"; 3].map(Authority::new);
    let (both, edited) = (old.pem() + &new.pem(), new.pem() + "\n");
    let procedures: [&[(&str, &Authority)]; 5] = [
        &[(&both, &old), (&both, &new), (&new.pem(), &new)],
        &[(&both, &old), (&new.pem(), &new)],
        &[(&both, &new), (&new.pem(), &new)],
        &[(&new.pem(), &new), (&edited, &new)],
        &[(&both, &new), (&third.pem(), &third)],
    ];
    for (number, steps) in procedures.into_iter().enumerate() {
        let [replica, revoked] = [&old; 2].map(Replica::start);
        let link = replica.certificate_of(&revoked);
        for (trusted, issuer) in steps {
            assert_eq!(link.check_trust(), Ok(()), "{number}");
            replica.receive(trusted, issuer);
        }
        assert!(link.check_trust().is_err(), "{number}");
        revoked.receive(&(both.clone() + &third.pem()), &old);
        assert!(!replica.connects_to(&revoked), "{number}");
    }
}

#[test]
fn there_is_no_overlap_by_default() {
    let [old, new] = ["ca"; 2].map(Authority::new);
    let (tls, directory) = load(&old.pem(), &old.issue(&["p1"]), "p1");
    let [link, _] = handshake(&tls, &Replica::start(&old).tls).unwrap();
    write(directory.path(), &new.pem(), &new.issue(&["p1"]));
    tls.refresh();
    assert!(link.check_trust().is_err());
}
