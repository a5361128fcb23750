//! `mako-raft certs`: creates a CA and the certificates of a shard. It never replaces one.

mod directory;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use mako_raft::config::topology::Process;
use mako_raft::shard::certificates;
use mako_raft::tls::check_certificate;
use mako_raft::types::tls::{Subject, OPERATOR_URI_PREFIX, PROCESS_PLACEHOLDER};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SanType};

use crate::arguments::Certs;
use crate::cluster::Cluster;
use crate::replicas::{Replicas, CLIENT_CERTIFICATE};
use crate::{operator, Unfinished};
use directory::Owner;

const CA: &str = "ca";
const CLUSTER_CA: &str = "cluster-ca.pem";
const CA_NAME_PREFIX: &str = "mako-raft CA ";
const DAY: Duration = Duration::from_hours(24);
/// Twenty years, so that a renewed certificate does not outlive its CA.
const CA_DAYS_MIN: u32 = 7_305;
/// A certificate is valid from this long ago, in case another machine's clock is behind.
const CLOCK_MARGIN: Duration = Duration::from_hours(1);

/// The two files of one certificate.
struct Pair {
    cert: PathBuf,
    key: PathBuf,
}

impl Pair {
    fn new(directory: &Path, name: &str) -> Self {
        let path = |extension| directory.join(format!("{name}.{extension}"));
        Self { cert: path("pem"), key: path("key") }
    }

    /// A certificate counts without its key, which may have been moved to its machine.
    fn exists(&self) -> Result<bool, String> {
        match [&self.cert, &self.key].map(|path| path.symlink_metadata().is_ok()) {
            [false, true] => Err(format!(
                "{} exists without {}; move it away to get a new certificate",
                self.key.display(),
                self.cert.display()
            )),
            [exists, _] => Ok(exists),
        }
    }

    fn write(&self, cert: &str, key: &KeyPair) -> Result<String, String> {
        create(&self.key, &key.serialize_pem(), 0o600)?;
        create(&self.cert, cert, 0o644).inspect_err(|_| drop(fs::remove_file(&self.key)))?;
        Ok(format!("created {} and {}\n", self.cert.display(), self.key.display()))
    }
}

/// A certificate that the shard needs.
struct Wanted {
    pair: Pair,
    parameters: CertificateParams,
    /// `None` for the status client and the operators.
    subject: Option<Subject>,
}

pub fn run(arguments: &Certs) -> Result<String, Unfinished> {
    if let Some(cluster) = Cluster::named_by(&arguments.shard.files)? {
        return for_cluster(&cluster, arguments);
    }
    let (replicas, file) = (Replicas::of(&arguments.shard)?, &arguments.shard.files[0]);
    let default = Owner::of(&replicas).default_directory(Path::new(file));
    let directory = &match &arguments.out {
        Some(out) => out.clone(),
        None => directory::find(&replicas, &default)?.unwrap_or_else(|| default.clone()),
    };
    let mut text = issue(&replicas, directory, arguments.days)?;
    // During a rotation the settings must keep naming the files that the replicas watch.
    let configured = replicas.configuration.settings.tls.ca.as_deref();
    let is_default = arguments.out.is_none() && *directory == default;
    let is_displaced = is_default && !default.ends_with("certs");
    if configured.is_none_or(|ca| is_displaced && ca.parent() != Some(directory)) {
        let place = if is_default {
            default.file_name().unwrap_or_default().into()
        } else {
            absolute(directory)?
        };
        text += &settings_to_add(file, &place);
    }
    Ok(format!(
        "{text}\nGive each machine ca.pem and the two files of its own process. Keep {} off those \
         machines: it is needed only to issue more certificates.\n",
        Pair::new(directory, CA).key.display()
    ))
}

/// Each shard gets a CA of its own, and trusts those of the others only for their reports.
fn for_cluster(cluster: &Cluster, arguments: &Certs) -> Result<String, Unfinished> {
    let beside_file = || Path::new(&cluster.file).with_file_name("certs");
    let parent = absolute(&arguments.out.clone().unwrap_or_else(beside_file))?;
    if arguments.out.is_none() {
        check_directories(cluster, &parent)?;
    }
    let (bundle, mut authorities) = (parent.join(CLUSTER_CA), String::new());
    let (mut text, mut settings) = (String::new(), String::new());
    for (number, shard) in cluster.shards.iter().enumerate() {
        let directory = directory::of_shard(&parent, number);
        text += &issue(shard, &directory, arguments.days)?;
        let ca = Pair::new(&directory, CA).cert;
        authorities += &fs::read_to_string(&ca).map_err(|error| cannot("read", &ca, &error))?;
        if shard.configuration.settings.tls.ca.is_none() {
            settings += &settings_to_add(&shard.files().join(" or "), &directory);
            let _ = writeln!(settings, "    cluster_ca: {}", quoted(&bundle));
        }
    }
    match fs::read_to_string(&bundle) {
        Ok(stored) if stored == authorities => text += &format!("kept {}\n", bundle.display()),
        Ok(_) => {
            crate::print(&text);
            let remedy = "has other CAs than the shards; move it away, and repeat the command";
            return Err(format!("{} {remedy}", bundle.display()).into());
        }
        Err(_) => {
            create(&bundle, &authorities, 0o644)?;
            text += &format!("created {}\n", bundle.display());
        }
    }
    Ok(format!(
        "{text}{settings}\nGive each machine {CLUSTER_CA}, and for each shard its ca.pem and the two \
         files of the machine's process. Keep every ca.key off those machines.\n"
    ))
}

/// Refuses to create a second CA for a shard that uses one in another place.
fn check_directories(cluster: &Cluster, parent: &Path) -> Result<(), String> {
    for (number, shard) in cluster.shards.iter().enumerate() {
        let usual = directory::of_shard(parent, number);
        let is_elsewhere = |it: &PathBuf| it.canonicalize().ok() != usual.canonicalize().ok();
        if let Some(found) = directory::find(shard, &usual)?.filter(is_elsewhere) {
            return Err(format!(
                "the certificates of shard {number} are in {}, and not in {}. Renew them with -f {}, \
                 or use --out to create other CAs",
                found.display(),
                usual.display(),
                shard.files().join(" -f ")
            ));
        }
    }
    Ok(())
}

/// Creates what is missing in `directory`, and returns a line for each certificate.
fn issue(replicas: &Replicas, directory: &Path, days: u32) -> Result<String, Unfinished> {
    let owner = Owner::of(replicas);
    owner.check(directory)?;
    let mut wanted = Vec::new();
    for process in replicas.processes() {
        wanted.push(Wanted {
            pair: Pair::new(directory, &process.name),
            parameters: replica(process, days)?,
            subject: Some(certificates::subject(&replicas.configuration, process)),
        });
    }
    let pair = Pair::new(directory, CLIENT_CERTIFICATE);
    wanted.push(Wanted { pair, parameters: client(days), subject: None });
    let listed = replicas.configuration.settings.all_operators().map(String::as_str);
    for name in listed.chain(operator::name()).collect::<BTreeSet<_>>() {
        let stem = operator::file_stem(name);
        if replicas.process(&stem).is_ok() {
            return Err(format!(
                "the operator {name} would share its files with the process {stem}"
            )
            .into());
        }
        let pair = Pair::new(directory, &stem);
        wanted.push(Wanted { pair, parameters: operator(name, days)?, subject: None });
    }

    let (mut text, mut missing) = (String::new(), Vec::new());
    for Wanted { pair, parameters, .. } in &wanted {
        if pair.exists()? {
            let _ = writeln!(text, "kept {}", pair.cert.display());
        } else {
            missing.push((pair, parameters));
        }
    }
    let ca = Pair::new(directory, CA);
    if !ca.exists()? {
        if !text.is_empty() {
            let (directory, ca) = (directory.display(), ca.cert.display());
            let cause = format!("{directory} has certificates, but {ca} is missing; use --out");
            return Err(cause.into());
        }
        fs::create_dir_all(directory).map_err(|error| cannot("create", directory, &error))?;
        let key = new_key()?;
        let certificate = authority(&key, days).self_signed(&key).map_err(failed)?;
        text += &ca.write(&certificate.pem(), &key)?;
    }
    if !missing.is_empty() {
        let issuer = load_authority(&ca)?;
        for (pair, parameters) in &missing {
            let key = new_key()?;
            text +=
                &pair.write(&parameters.signed_by(&key, &issuer).map_err(failed)?.pem(), &key)?;
        }
    }
    // A directory of an earlier release has no mark, and may be read-only if nothing is missing.
    owner.claim(directory).or_else(|error| if missing.is_empty() { Ok(()) } else { Err(error) })?;
    if let Err(problems) = check_all(&wanted, &ca) {
        crate::print(&text);
        return Err(problems.into());
    }
    if missing.is_empty() {
        let directory = directory.display();
        let _ = writeln!(text, "Nothing was renewed in {directory}. To renew a certificate, remove it and its key first.");
    }
    Ok(text)
}

/// The directory may have held expired certificates, or those of another CA or another process.
fn check_all(wanted: &[Wanted], ca: &Pair) -> Result<(), String> {
    let check = |it: &Wanted| check_certificate(&it.pair.cert, &ca.cert, it.subject.as_ref());
    let errors = wanted.iter().filter_map(|it| check(it).err());
    let mut errors: Vec<String> = errors.map(|error| error.to_string()).collect();
    errors.dedup();
    if errors.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{}\nTo renew a certificate, remove it and its key, and repeat the command. To replace \
         the CA, see docs/security.md.",
        errors.join("\n")
    ))
}

fn absolute(path: &Path) -> Result<PathBuf, String> {
    std::path::absolute(path).map_err(|error| cannot("find", path, &error))
}

fn quoted(path: &Path) -> serde_json::Value {
    path.to_string_lossy().into()
}

fn settings_to_add(file: &str, place: &Path) -> String {
    let path = |name: &str| quoted(&place.join(name));
    format!(
        "\nAdd this to {}:\n\nraft:\n  tls:\n    ca: {}\n    cert: {}\n    key: {}\n",
        match file {
            path if crate::shard_source::is_replica(path) => "the configuration (Builder::tls)",
            file => file,
        },
        path("ca.pem"),
        path(&format!("{PROCESS_PLACEHOLDER}.pem")),
        path(&format!("{PROCESS_PLACEHOLDER}.key")),
    )
}

/// A cluster makes many handshakes in each epoch, and P-384 takes many times as long for each.
fn new_key() -> Result<KeyPair, String> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)
}

fn parameters(name: &str, days: u32) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let now = rcgen::date_time_ymd(1970, 1, 1) + since_1970;
    (parameters.not_before, parameters.not_after) = (now - CLOCK_MARGIN, now + DAY * days);
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters
}

/// The name follows from the key, so the two CAs of a rotation differ, and a later run finds it.
fn authority(key: &KeyPair, days: u32) -> CertificateParams {
    let digits = key.public_key_raw().iter().rev().take(8).map(|byte| format!("{byte:02x}"));
    let name = format!("{CA_NAME_PREFIX}{}", digits.collect::<String>());
    let mut parameters = parameters(&name, days.max(CA_DAYS_MIN));
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyCertSign, CrlSign];
    parameters
}

fn client(days: u32) -> CertificateParams {
    let mut parameters = parameters("mako-raft status client", days);
    parameters.is_ca = IsCa::ExplicitNoCa;
    parameters.key_usages = vec![DigitalSignature];
    parameters.extended_key_usages = vec![ClientAuth];
    parameters.use_authority_key_identifier_extension = true;
    parameters
}

fn operator(name: &str, days: u32) -> Result<CertificateParams, String> {
    let mut parameters = client(days);
    parameters.distinguished_name.push(DnType::CommonName, name);
    let uri = format!("{OPERATOR_URI_PREFIX}{name}");
    parameters.subject_alt_names = vec![SanType::URI(uri.try_into().map_err(failed)?)];
    Ok(parameters)
}

/// Valid for this process alone. The host is there for HTTPS clients.
fn replica(process: &Process, days: u32) -> Result<CertificateParams, String> {
    let name = &process.name;
    if [CA, CLIENT_CERTIFICATE].contains(&name.as_str()) || name.contains(['/', '\0']) {
        return Err(format!(
            "the process name {name:?} cannot be the name of its certificate file"
        ));
    }
    let mut parameters = client(days);
    parameters.distinguished_name.push(DnType::CommonName, format!("{name:.64}"));
    parameters.extended_key_usages.push(ServerAuth);
    let host = process.host_address().certificate_name();
    let mut names = vec![host.clone()];
    let is_label = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    names.extend((is_label && *name != host).then(|| name.clone()));
    parameters.subject_alt_names = CertificateParams::new(names).map_err(failed)?.subject_alt_names;
    parameters.subject_alt_names.push(SanType::URI(Subject::uri(name).try_into().map_err(failed)?));
    Ok(parameters)
}

fn load_authority(ca: &Pair) -> Result<Issuer<'static, KeyPair>, String> {
    let read = |path: &Path| fs::read(path).map_err(|error| cannot("read", path, &error));
    let (bundle, key) = (read(&ca.cert)?, read(&ca.key)?);
    let foreign = || {
        let (cert, key) = (ca.cert.display(), ca.key.display());
        format!("{cert} and {key} are not a CA made by this command; use --out for a new one")
    };
    let key = KeyPair::from_pem(&String::from_utf8_lossy(&key)).map_err(|_| foreign())?;
    let parameters = authority(&key, 0);
    let name = match parameters.distinguished_name.get(&DnType::CommonName) {
        Some(rcgen::DnValue::Utf8String(name)) => name.as_bytes(),
        _ => return Err(foreign()),
    };
    let blocks = pem::parse_many(bundle).map_err(|_| foreign())?;
    let contains = |text: &[u8]| {
        blocks.iter().any(|block| block.contents().windows(text.len()).any(|it| it == text))
    };
    if contains(name) {
        Ok(Issuer::new(parameters, key))
    } else if contains(CA_NAME_PREFIX.as_bytes()) {
        let (cert, key) = (ca.cert.display(), ca.key.display());
        Err(format!(
            "{key} is not the key of a CA in {cert}; if you have replaced the CA, replace this \
             file too"
        ))
    } else {
        Err(foreign())
    }
}

fn create(path: &Path, contents: &str, mode: u32) -> Result<(), String> {
    let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path);
    let mut file = file.map_err(|error| cannot("create", path, &error))?;
    file.write_all(contents.as_bytes()).and_then(|()| file.sync_all()).map_err(|error| {
        // A later run would keep the incomplete file.
        let _ = fs::remove_file(path);
        cannot("write", path, &error)
    })
}

fn cannot(verb: &str, path: &Path, error: &std::io::Error) -> String {
    format!("cannot {verb} {}: {error}", path.display())
}

fn failed(error: rcgen::Error) -> String {
    format!("cannot create a certificate: {error}")
}
