//! The state of the certificates, as metrics.

use crate::shard::report::Tls;

use super::metrics::Metrics;

pub(super) fn write(metrics: &mut Metrics, tls: &Tls) {
    let expiries = [("own", Some(tls.certificate_expires_at)), ("ca", tls.ca_expires_at)];
    metrics.labelled(
        "tls_certificate_expiry_timestamp_seconds",
        "When the certificate in use, or its CA, expires.",
        expiries
            .into_iter()
            .filter_map(|(name, at)| Some((format!("certificate=\"{name}\""), at?))),
    );
    metrics.one("tls_reloads_total", "How often new TLS files were loaded.", Some(tls.reloads));
    metrics.one(
        "tls_reload_failed",
        "1 while the TLS files are broken and earlier ones are in use.",
        Some(u8::from(tls.reload_error.is_some())),
    );
}
