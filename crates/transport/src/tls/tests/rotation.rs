use std::os::unix::fs::symlink;

use super::*;

fn until_2100(ca: &Authority) -> Issued {
    ca.issue_with(&["p1"], |it| it.not_after = rcgen::date_time_ymd(2100, 1, 1))
}

#[test]
fn a_swap_of_symbolic_links_as_in_kubernetes_is_noticed() {
    let (ca, volume) = (Authority::new("ca"), tempfile::tempdir().unwrap());
    let path = |name: &str| volume.path().join(name);
    write(&path("..first"), &ca.pem(), &ca.issue(&["p1"]));
    symlink("..first", path("..data")).unwrap();
    for name in ["ca.crt", "tls.crt", "tls.key"] {
        symlink(format!("..data/{name}"), path(name)).unwrap();
    }
    let tls = Tls::load(files(volume.path()), subject("p1")).unwrap();
    tls.refresh();
    assert_eq!(tls.reloads(), 0);

    let next = Authority::new("next");
    write(&path("..second"), &next.pem(), &until_2100(&next));
    symlink("..second", path("..data_tmp")).unwrap();
    fs::rename(path("..data_tmp"), path("..data")).unwrap();
    tls.refresh();
    assert_eq!((tls.reloads(), tls.status().expires_at), (1, YEAR_2100));
}

#[test]
fn broken_files_leave_the_previous_ones_in_use_and_are_reported_if_they_stay() {
    let ca = Authority::new("ca");
    let (tls, directory) = load(&ca.pem(), &ca.issue(&["p1"]), "p1");
    let (files, before, next) = (files(directory.path()), tls.status(), until_2100(&ca));
    fs::write(&files.cert, &next.cert).unwrap();
    tls.refresh();
    assert_eq!(tls.status(), before, "the key may follow in a moment");
    tls.refresh();
    let status = tls.status();
    assert!(status.reload_error.unwrap().contains("tls.key: the key does not match"));
    assert_eq!((status.reloads, status.expires_at), (0, before.expires_at));

    fs::write(&files.key, &next.key).unwrap();
    tls.refresh();
    let status = tls.status();
    assert_eq!((status.reloads, status.expires_at, status.reload_error), (1, YEAR_2100, None));
}

#[test]
fn the_warning_begins_thirty_days_before_the_expiry() {
    let ca = Authority::new("ca");
    let (tls, _directory) = load(&ca.pem(), &until_2100(&ca), "p1");
    let at = |seconds| tls.status_at(time(seconds));
    assert!(at(YEAR_2100 - 31 * DAY_S).warnings.is_empty());
    assert!(at(YEAR_2100 - 29 * DAY_S).warnings[0].contains("tls.crt expires on 2100-01-01"));
    assert!(at(YEAR_2100 + 1).warnings[0].contains("expired on"));
}

#[test]
fn a_certificate_outside_its_validity_is_refused_with_the_date() {
    let (ca, directory) = (Authority::new("ca"), tempfile::tempdir().unwrap());
    for (from, to, cause) in [(2019, 2020, "expired on 2020-"), (2100, 2101, "before 2100-")] {
        let [from, to] = [from, to].map(|year| rcgen::date_time_ymd(year, 1, 1));
        let issued = ca.issue_with(&["p1"], |it| (it.not_before, it.not_after) = (from, to));
        write(directory.path(), &ca.pem(), &issued);
        let error = Tls::load(files(directory.path()), subject("p1")).unwrap_err().to_string();
        assert!(error.contains("tls.crt") && error.contains(cause), "{error}");
    }
}

#[test]
fn a_certificate_for_a_day_reports_the_time_at_which_its_warning_begins() {
    let (ca, now) = (Authority::new("ca"), UnixTime::now().as_secs());
    let issued = ca.issue_with(&["p1"], |it| {
        it.not_before = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(now);
        it.not_after = it.not_before + Duration::from_secs(DAY_S);
    });
    let (tls, _directory) = load(&ca.pem(), &issued, "p1");
    let from = tls.status().warns_from;
    assert_eq!(from, now + DAY_S * 4 / 5);
    assert_eq!([from - 1, from].map(|at| tls.status_at(time(at)).warnings.len()), [0, 1]);
}
