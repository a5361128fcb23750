//! The dates of the CAs themselves.

use webpki::KeyUsage;

use super::*;
use crate::tls::authorities::ChainError;

/// Another certificate for the key of `ca`, which must be named "ca".
fn reissued(ca: &Authority, years: (i32, i32)) -> String {
    Authority::with_key("ca", KeyPair::from_pem(&ca.0.key().serialize_pem()).unwrap(), years).pem()
}

#[test]
fn a_ca_outside_its_validity_is_not_trusted_even_beside_a_valid_one_of_the_same_name() {
    let (ca, other) = (Authority::new("ca"), Authority::new("ca"));
    let (peer, _directory) = load(&(ca.pem() + &other.pem()), &ca.issue(&["p2"]), "p2");
    for (years, cause) in [
        ((2019, 2020), "is from a CA that expired on 2020-01-01"),
        ((2100, 2101), "is from a CA that is not valid before 2100-01-01"),
    ] {
        let bundle = reissued(&ca, years) + &other.pem();
        let (tls, directory) = load(&bundle, &other.issue(&["p1"]), "p1");
        for error in [handshake(&tls, &peer), handshake(&peer, &tls)].map(Result::unwrap_err) {
            assert!(error.contains(cause), "{error}");
        }
        write(directory.path(), &bundle, &ca.issue(&["p1"]));
        let error = Tls::load(files(directory.path()), subject("p1")).unwrap_err().to_string();
        assert!(error.contains("ca.crt") && error.contains(cause), "{error}");
    }
}

#[test]
fn only_a_renewal_with_the_same_key_postpones_the_warning() {
    let ca = Authority::new("ca");
    let expiring = reissued(&ca, (2020, 2100));
    for (other, warnings) in
        [(Authority::new("ca").pem(), 1), (reissued(&ca, (2019, 2020)), 1), (ca.pem(), 0)]
    {
        for bundle in [format!("{expiring}{other}"), format!("{other}{expiring}")] {
            let status = load(&bundle, &ca.issue(&["p1"]), "p1").0.status_at(time(YEAR_2100 - 1));
            assert_eq!(status.warnings.len(), warnings);
            assert_eq!(status.ca_expires_at == Some(YEAR_2100), warnings == 1);
        }
    }
}

#[test]
fn a_ca_that_expires_while_loaded_stops_new_connections_but_not_existing_ones() {
    let ca = Authority::with_key("ca", key(), (2020, 2100));
    let (authorities, leaf) = (ca.authorities(), ca.issue(&["p1"]).der());
    let verify = |presented, now| {
        authorities.verify(&leaf, &[], KeyUsage::server_auth(), (time(presented), time(now)))
    };
    assert!(matches!(verify(YEAR_2100 + 1, YEAR_2100 + 1), Err(ChainError::CaExpired(YEAR_2100))));
    assert!(verify(YEAR_2100, YEAR_2100 + 1).is_ok());
    assert!(verify(YEAR_2100 / 4, YEAR_2100).is_ok(), "the link is older than the CA's renewal");
}
