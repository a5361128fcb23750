//! The state of the certificates, as metrics.

use crate::shard::report::Tls;

use super::metrics::Metrics;

pub(super) fn write(metrics: &mut Metrics, tls: &Tls) {
    let by_certificate = |own: Option<u64>, ca| {
        let times = [("own", own), ("ca", ca)].into_iter();
        times.filter_map(|(name, at)| Some((format!("certificate=\"{name}\""), at?)))
    };
    metrics.labelled(
        "tls_certificate_expiry_timestamp_seconds",
        "When the certificate in use, or its CA, expires.",
        by_certificate(Some(tls.certificate_expires_at), tls.ca_expires_at),
    );
    metrics.labelled(
        "tls_certificate_warning_timestamp_seconds",
        "When the replica begins to warn about the expiry of the certificate in use, or of its CA.",
        by_certificate(tls.certificate_warns_from, tls.ca_warns_from),
    );
    metrics.one("tls_reloads_total", "How often new TLS files were loaded.", Some(tls.reloads));
    metrics.one(
        "tls_reload_failed",
        "1 while the TLS files are broken and earlier ones are in use.",
        Some(u8::from(tls.reload_error.is_some())),
    );
}
