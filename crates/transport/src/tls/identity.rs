//! Which process a certificate is valid for. `docs/security.md` states the same rule for users.

use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;

use super::certificate::Certificate;
use crate::types::members::HostAddress;
use crate::types::tls::{Subject, OPERATOR_URI_PREFIX};

/// Mako calls its first process this, and many certificates contain the name for other reasons.
const LOCALHOST: &str = "localhost";

/// The first of these operators that it names, unless it also names a process.
pub fn operator<'a>(certificate: &Certificate, operators: &'a [String]) -> Option<&'a str> {
    let uris = &certificate.uris;
    let is_named =
        |name: &&str| uris.iter().any(|it| it.strip_prefix(OPERATOR_URI_PREFIX) == Some(name));
    let names_process = uris.iter().any(|it| it.starts_with(Subject::URI_PREFIX));
    operators.iter().map(String::as_str).find(is_named).filter(|_| !names_process)
}

/// For the replication port, on which not every peer has a name to check.
pub fn refuse_operator(certificate: &Certificate) -> Result<(), String> {
    if certificate.uris.iter().any(|it| it.starts_with(OPERATOR_URI_PREFIX)) {
        return Err("the certificate is an operator's, and is not valid for a replica".to_owned());
    }
    Ok(())
}

pub fn check_name(der: &CertificateDer<'_>, subject: &Subject) -> Result<(), String> {
    check_parsed_name(der, &Certificate::parse(der)?, subject)
}

pub fn check_parsed_name(
    der: &CertificateDer<'_>,
    certificate: &Certificate,
    subject: &Subject,
) -> Result<(), String> {
    refuse_operator(certificate)?;
    let Subject { process, hosts, others } = subject;
    let hosts: Vec<_> = hosts.iter().map(|host| HostAddress::parse(host)).collect();
    let wanted = || {
        let hosts = hosts.iter().map(|host| {
            let kind = if host.ip().is_some() { "IP" } else { "DNS" };
            format!(" or {kind}:{}", host.certificate_name())
        });
        format!("DNS:{process}{}", hosts.collect::<String>())
    };
    let Some(names) = certificate.describe_names() else {
        return Err(format!(
            "the certificate has no subject alternative name (SAN), and the common name does not \
             count; it needs {}",
            wanted()
        ));
    };
    let has_name =
        |name: &str| certificate.dns_names.iter().any(|it| it.eq_ignore_ascii_case(name));
    let has_uris = certificate.uris.iter().any(|uri| uri.starts_with(Subject::URI_PREFIX));
    let names_another = others.iter().any(|other| other != LOCALHOST && has_name(other));
    if certificate.uris.contains(&Subject::uri(process)) || !has_uris && has_name(process) {
        Ok(())
    } else if has_uris || names_another {
        Err(format!("the certificate is for a process other than {process}: it names {names}"))
    } else if hosts.iter().any(|host| has_host(der, certificate, host)) {
        Ok(())
    } else {
        let note = hosts.iter().find_map(|host| wildcard_note(certificate, host)).unwrap_or("");
        Err(format!(
            "the certificate names neither process {process} nor its host: it has {names}, and \
             needs {}{note}",
            wanted()
        ))
    }
}

/// Why a wildcard that seems to cover the host does not.
fn wildcard_note(certificate: &Certificate, host: &HostAddress) -> Option<&'static str> {
    let name = host.ip().is_none().then(|| host.certificate_name())?;
    let mut wildcards = certificate.dns_names.iter().filter_map(|it| it.split_once('*'));
    let (_, suffix) = wildcards.find(|(_, suffix)| name.ends_with(&suffix.to_ascii_lowercase()))?;
    Some(match suffix.matches('.').count() {
        0 | 1 => "; a wildcard is valid only before at least two labels, as in *.raft.svc",
        _ => "; a wildcard stands for exactly one whole label, the first",
    })
}

/// A warning if a certificate for another process would also pass for the one named `localhost`.
pub fn localhost_warning(der: &CertificateDer<'_>, subject: &Subject) -> Option<String> {
    let process = subject.others.iter().find(|other| *other == LOCALHOST)?.clone();
    check_name(der, &Subject { process, hosts: Vec::new(), others: Vec::new() }).ok()?;
    Some(format!(
        "the certificate of {} contains DNS:localhost, so it is also valid for the process named \
         localhost; remove that name",
        subject.process
    ))
}

fn has_host(der: &CertificateDer<'_>, certificate: &Certificate, host: &HostAddress) -> bool {
    if let Some(address) = host.ip() {
        return certificate.addresses.iter().any(|it| it.to_canonical() == address.to_canonical());
    }
    let name = ServerName::try_from(host.certificate_name()).ok();
    let parsed = ParsedCertificate::try_from(der).ok().zip(name);
    parsed.is_some_and(|(certificate, name)| verify_server_name(&certificate, &name).is_ok())
}

pub fn server_name(host: &str) -> Option<ServerName<'static>> {
    ServerName::try_from(HostAddress::parse(host).certificate_name()).ok()
}
