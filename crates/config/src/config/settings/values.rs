//! From a value as it was written to a field of [`Settings`].

use std::path::PathBuf;
use std::rc::Rc;

use super::keys::{Key, Kind};
use super::{BootstrapMode, ControlPlace, Durability, ElectionCodes, MovedFrom, Places, PreferredLeader, Settings};
use crate::config::error::quoted;
use crate::config::host::{self, ALL_INTERFACES};
use crate::config::nearest::nearest;
use crate::config::topology::{Role, Topology};
use crate::config::yaml::{Node, Value};
use crate::ids::{Level, Levels};
use crate::types::link::Compression;
use crate::types::snapshot::OnStepDown;
use crate::types::tls::{StatusTls, TlsMode};

/// Only a shell knows whose home it is.
pub(in crate::config) const NO_TILDE: &str = "the full path, or ./~ for a directory of that name";

/// What the system has room for.
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// Why a value was refused.
pub(super) struct Refusal {
    /// The key within the key's own map, and its line.
    pub(super) within: Option<(String, usize)>,
    pub(super) found: String,
    pub(super) expected: String,
}

/// Sets the field of `key`. Without a topology no site has a name.
pub(super) fn set(
    settings: &mut Settings,
    key: &Key,
    node: &Node,
    topology: Option<&Topology>,
) -> Result<(), Refusal> {
    let refused = || Refusal { within: None, found: node.described(), expected: key.allowed() };
    match key.kind {
        Kind::Time { min, max, field } | Kind::ShortTime { min, max, field } => {
            *field(settings) = text(node).and_then(whole).filter(|n| (min..=max).contains(n)).ok_or_else(refused)?;
        }
        Kind::Size { min, max, field } => {
            *field(settings) = text(node).and_then(bytes).filter(|n| (min..=max).contains(n)).ok_or_else(refused)?;
        }
        Kind::MemorySize { min, max, field, .. } => {
            *field(settings) = match &node.value {
                Value::Null => None,
                _ => Some(text(node).and_then(bytes).filter(|n| (min..=max).contains(n)).ok_or_else(refused)?),
            }
        }
        Kind::PreferredLeader => {
            let name = text(node).ok_or_else(refused)?;
            settings.preferred_leader = match name.to_ascii_lowercase().as_str() {
                "designated" => PreferredLeader::Designated,
                "none" => PreferredLeader::Nobody,
                _ => site(name, topology)?,
            }
        }
        Kind::ElectionCodes => settings.election_codes = codes(node, key)?,
        Kind::OnStepDown => {
            settings.on_step_down = match word(node).as_deref() {
                Some("unknown") => OnStepDown::Unknown,
                Some("undo") => OnStepDown::Undo,
                Some("reload") => OnStepDown::Reload,
                Some("saves_as_leader") => OnStepDown::SavesAsLeader,
                _ => return Err(refused()),
            }
        }
        Kind::Directory { field } | Kind::File { field } => {
            *field(settings) = match &node.value {
                Value::Null => None,
                Value::Scalar(path) if path.starts_with('~') => {
                    return Err(Refusal { expected: NO_TILDE.to_owned(), ..refused() });
                }
                Value::Scalar(path) if !path.is_empty() && !path.contains('\0') => Some(PathBuf::from(path)),
                _ => return Err(refused()),
            }
        }
        Kind::ShardName => {
            settings.shard_name = match &node.value {
                Value::Null => None,
                _ => Some(text(node).and_then(|name| name.parse().ok()).ok_or_else(refused)?),
            }
        }
        Kind::Bootstrap => {
            settings.bootstrap = match word(node).as_deref() {
                _ if matches!(node.value, Value::Null) => None,
                Some("auto") => Some(BootstrapMode::Auto),
                Some("manual") => Some(BootstrapMode::Manual),
                _ => return Err(refused()),
            }
        }
        Kind::Durability => {
            settings.durability = match word(node).as_deref() {
                Some("fsync") => Durability::Fsync,
                Some("os") => Durability::Os,
                Some("memory") => Durability::Memory,
                _ => return Err(refused()),
            }
        }
        Kind::Compression => {
            settings.compression = match word(node).as_deref() {
                // YAML tools turn an unquoted `off` into `false`.
                Some("off" | "none" | "false") => Compression::Off,
                Some("lz4") => Compression::Lz4,
                Some("zstd") => Compression::Zstd,
                _ => return Err(refused()),
            }
        }
        Kind::TlsMode => {
            settings.tls.mode = match word(node).as_deref() {
                Some("required") => TlsMode::Required,
                Some("optional") => TlsMode::Optional,
                Some("off" | "false") => TlsMode::Off,
                _ => return Err(refused()),
            }
        }
        Kind::StatusTls => {
            settings.tls.status = match word(node).as_deref() {
                Some("off" | "false") => StatusTls::Off,
                Some("on" | "true") => StatusTls::On,
                Some("mutual") => StatusTls::Mutual,
                _ => return Err(refused()),
            }
        }
        Kind::Operators(field) => *field(settings) = super::tls::operators(node).ok_or_else(refused)?,
        Kind::Switch { field } => {
            *field(settings) = match word(node).as_deref() {
                Some("true" | "on" | "yes" | "1") => true,
                Some("false" | "off" | "no" | "0") => false,
                _ => return Err(refused()),
            }
        }
        Kind::Listen => settings.listen = listen_addresses(node, refused)?.unwrap_or_default(),
        Kind::StatusListen => {
            settings.status_listen = match word(node).as_deref() {
                Some("off" | "none") => Some(Vec::new()),
                _ => listen_addresses(node, refused)?,
            }
        }
        Kind::ControlSocket => {
            settings.control_socket = match &node.value {
                Value::Null => None,
                Value::Scalar(word) if word.eq_ignore_ascii_case("off") => Some(ControlPlace::Off),
                Value::Scalar(path) if path.starts_with('~') => {
                    return Err(Refusal { expected: NO_TILDE.to_owned(), ..refused() });
                }
                Value::Scalar(path) if (1..=SOCKET_PATH_BYTES_MAX).contains(&path.len()) && !path.contains('\0') => {
                    Some(ControlPlace::At(PathBuf::from(path)))
                }
                _ => return Err(refused()),
            }
        }
        Kind::ControlPort => {
            settings.control_port = match &node.value {
                Value::Null => None,
                Value::Scalar(port) => {
                    let port = whole(port).and_then(|n| u16::try_from(n).ok()).filter(|n| *n > 0);
                    Some(port.ok_or_else(refused)?)
                }
                _ => return Err(refused()),
            }
        }
        Kind::MovedFrom => {
            settings.moved_from = match &node.value {
                Value::Null => None,
                Value::Scalar(text) => Some(match sixteen_digits(text) {
                    Some(fingerprint) => MovedFrom::Fingerprint(fingerprint),
                    None => MovedFrom::Files(text.split(',').map(former_file).collect::<Option<_>>().ok_or_else(refused)?),
                }),
                Value::Sequence(items) if !items.is_empty() => {
                    let files = items.iter().map(|item| text(item).and_then(former_file));
                    Some(MovedFrom::Files(files.collect::<Option<_>>().ok_or_else(refused)?))
                }
                _ => return Err(refused()),
            }
        }
        Kind::LevelMax => {
            settings.level_max = match &node.value {
                Value::Null => Levels::OURS.max,
                Value::Scalar(level) => {
                    let level = whole(level).ok_or_else(refused)?;
                    // The file may have been written for a newer version.
                    let level = Level(u16::try_from(level).unwrap_or(u16::MAX));
                    Some(level.min(Levels::OURS.max)).filter(|&it| it >= Level::CURRENT).ok_or_else(refused)?
                }
                _ => return Err(refused()),
            }
        }
    }
    Ok(())
}

/// A lineage or a fingerprint, as our lines have it.
fn sixteen_digits(digits: &str) -> Option<u64> {
    let is_one = digits.len() == 16 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_one.then(|| u64::from_str_radix(digits, 16).ok())?
}

/// Digits alone are a fingerprint that lacks some.
fn former_file(text: &str) -> Option<PathBuf> {
    let text = text.trim();
    let is_file = text.contains(['.', '/']) && !text.contains('\0');
    is_file.then(|| PathBuf::from(text))
}

/// `None` where the value is null.
fn listen_addresses(
    node: &Node,
    refused: impl Fn() -> Refusal,
) -> Result<Option<Places>, Refusal> {
    Ok(match &node.value {
        Value::Null => None,
        Value::Scalar(text) => {
            Some(text.split(',').map(listen_address).collect::<Option<_>>().ok_or_else(refused)?)
        }
        Value::Sequence(items) => {
            let address = |item: &Rc<Node>| {
                let other = || Refusal { found: item.described(), ..refused() };
                text(item).and_then(listen_address).ok_or_else(other)
            };
            Some(items.iter().map(address).collect::<Result<_, _>>()?)
        }
        Value::Mapping(_) => return Err(refused()),
    })
}

/// `HOST`, `HOST:PORT` or `:PORT`. An IPv6 address with a port stands in brackets.
fn listen_address(text: &str) -> Option<(String, Option<u16>)> {
    let text = text.trim();
    let is_place = |host: &str| host == ALL_INTERFACES || host::check(host).is_ok();
    if is_place(text) {
        return (!text.is_empty()).then(|| (text.to_owned(), None));
    }
    let (host, port) = text.rsplit_once(':')?;
    let port = whole(port).and_then(|port| u16::try_from(port).ok()).filter(|port| *port > 0)?;
    let host = if host.is_empty() { ALL_INTERFACES } else { host };
    is_place(host).then(|| (host.to_owned(), Some(port)))
}

fn text(node: &Node) -> Option<&str> {
    match &node.value {
        Value::Scalar(text) => Some(text),
        _ => None,
    }
}

/// A keyword, in lower case.
fn word(node: &Node) -> Option<String> {
    text(node).map(str::to_ascii_lowercase)
}

/// Digits only: `parse` would take a sign as well.
fn whole(text: &str) -> Option<u64> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok())?
}

fn bytes(text: &str) -> Option<u64> {
    let (number, unit) = match text.find(|c: char| !c.is_ascii_digit()) {
        Some(at) => (&text[..at], text[at..].trim_start()),
        None => (text, ""),
    };
    let factor = match unit.to_ascii_lowercase().as_str() {
        "" => 1,
        "kib" => 1 << 10,
        "mib" => 1 << 20,
        "gib" => 1 << 30,
        _ => return None,
    };
    whole(number)?.checked_mul(factor)
}

fn site(name: &str, topology: Option<&Topology>) -> Result<PreferredLeader, Refusal> {
    let refused = |found: String, expected: String| Refusal { within: None, found, expected };
    let sites = topology.map(|topology| topology.sites.as_slice()).unwrap_or_default();
    let Some(site) = sites.iter().find(|site| site.name == name) else {
        let near = nearest(name, sites.iter().map(|site| site.name.as_str())).unwrap_or_default();
        return Err(refused(
            format!("no site {}", quoted(name)),
            format!("designated, none, or the name of a voting site, such as {}", quoted(near)),
        ));
    };
    let process = topology.map(|topology| topology.process(site.process));
    if process.is_some_and(|process| process.role == Role::Learner) {
        return Err(refused(
            format!("site {}, which belongs to a learner", quoted(name)),
            "designated, none, or the name of a voting site".to_owned(),
        ));
    }
    Ok(PreferredLeader::Site(site.id))
}

/// A code that is not given keeps its default.
fn codes(node: &Node, key: &Key) -> Result<ElectionCodes, Refusal> {
    let Value::Mapping(entries) = &node.value else {
        return Err(Refusal { within: None, found: node.described(), expected: key.allowed() });
    };
    let mut codes = ElectionCodes { first: Some(1), gained: Some(1), lost: Some(0) };
    for entry in entries {
        let refused =
            |found: String, expected: String| Refusal { within: Some((entry.key.clone(), entry.line)), found, expected };
        let field = match entry.key.as_str() {
            "first" => &mut codes.first,
            "gained" => &mut codes.gained,
            "lost" => &mut codes.lost,
            unknown => {
                let near = nearest(unknown, ["first", "gained", "lost"]).unwrap_or_default();
                return Err(refused("unknown key".to_owned(), format!("first, gained or lost; the closest match is {near}")));
            }
        };
        *field = match &entry.value.value {
            Value::Null => None,
            Value::Scalar(text) => match text.parse::<i32>() {
                Ok(2..=4) => {
                    return Err(refused(
                        format!("{text}, which starts a failover action in Mako"),
                        "a number other than 2, 3 and 4, or null".to_owned(),
                    ))
                }
                Ok(code) => Some(code),
                Err(_) => return Err(refused(quoted(text), "a 32-bit integer, or null".to_owned())),
            },
            _ => return Err(refused(entry.value.described(), "a 32-bit integer, or null".to_owned())),
        };
    }
    Ok(codes)
}
