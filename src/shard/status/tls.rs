//! The state of the certificates, as JSON and as metrics.

use serde_json::{json, Value};

use super::metrics::Metrics;
use super::moment::Moment;

/// `None` without certificates.
pub(super) fn json(moment: &Moment<'_>) -> Option<Value> {
    let status = moment.runtime.certificates.as_ref()?.status();
    Some(json!({
        "mode": moment.configuration.settings.tls.peer_mode().to_string(),
        "certificate_expires_at": status.expires_at,
        "ca_expires_at": status.ca_expires_at,
        "reloads": status.reloads,
        "reload_error": status.reload_error,
        "warnings": status.warnings,
    }))
}

pub(super) fn write(metrics: &mut Metrics, moment: &Moment<'_>) {
    let Some(status) = moment.runtime.certificates.as_ref().map(|it| it.status()) else { return };
    let expiries = [("own", Some(status.expires_at)), ("ca", status.ca_expires_at)];
    metrics.labelled(
        "tls_certificate_expiry_timestamp_seconds",
        "When the certificate in use, or its CA, expires.",
        expiries
            .into_iter()
            .filter_map(|(name, at)| Some((format!("certificate=\"{name}\""), at?))),
    );
    metrics.one("tls_reloads_total", "How often new TLS files were loaded.", Some(status.reloads));
    metrics.one(
        "tls_reload_failed",
        "1 while the TLS files are broken and earlier ones are in use.",
        Some(u8::from(status.reload_error.is_some())),
    );
}
