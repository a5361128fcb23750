//! Membership commands on the control socket.
//!
//! The paths are `/members/ID/add/NAME/HOST:PORT`, `/members/ID/update/NAME/HOST:PORT` and
//! `/members/ID/remove/NAME`, with percent-encoded parts. The client repeats its request, with the
//! same decimal ID, for as long as the answer is 202.

use percent_encoding::{percent_decode_str, utf8_percent_encode, NON_ALPHANUMERIC};

use crate::config::members::parse_address;
use crate::types::members::{MemberChange, MemberRequest};

pub(super) const PREFIX: &str = "/members/";

/// The path for a request.
pub fn path(MemberRequest { id, change }: &MemberRequest) -> String {
    let name = encode(change.name());
    match change {
        MemberChange::Add(_, to) => format!("{PREFIX}{id}/add/{name}/{}", encode(&to.to_string())),
        MemberChange::Update(_, to) => {
            format!("{PREFIX}{id}/update/{name}/{}", encode(&to.to_string()))
        }
        MemberChange::Remove(_) => format!("{PREFIX}{id}/remove/{name}"),
    }
}

/// `rest` is the path after [`PREFIX`].
pub(super) fn parse(rest: &str) -> Result<MemberRequest, String> {
    let unknown = || format!("expected {PREFIX}ID/add|update|remove/NAME[/HOST:PORT]");
    let parts: Vec<String> =
        rest.split('/').map(decode).collect::<Option<_>>().ok_or_else(unknown)?;
    let change = match &parts[1..] {
        [verb, name, to] if verb == "add" => MemberChange::Add(name.clone(), parse_address(to)?),
        [verb, name, to] if verb == "update" => {
            MemberChange::Update(name.clone(), parse_address(to)?)
        }
        [verb, name] if verb == "remove" => MemberChange::Remove(name.clone()),
        _ => return Err(unknown()),
    };
    Ok(MemberRequest { id: parts[0].parse().map_err(|_| unknown())?, change })
}

fn encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Accepts only what can be a name or an address, because a peer would not decode anything else.
fn decode(text: &str) -> Option<String> {
    let is_blank = |letter: char| letter.is_whitespace() || letter.is_control();
    let text = percent_decode_str(text).decode_utf8().ok()?.into_owned();
    ((1..=255).contains(&text.len()) && !text.contains(is_blank)).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_and_address_survive_the_path() {
        let address = parse_address("[fe80::1%eth0]:7").unwrap();
        for change in
            [MemberChange::Update("a/b?é%".into(), address), MemberChange::Remove("p".into())]
        {
            let request = MemberRequest { id: 5, change };
            assert_eq!(parse(path(&request).strip_prefix(PREFIX).unwrap()), Ok(request));
        }
    }

    #[test]
    fn a_malformed_path_is_refused() {
        for rest in [
            "",
            "1",
            "1/remove",
            "x/remove/p",
            "1/remove/%ff",
            "1/remove/a%20b",
            "1/add/p/h",
            "1/add/p/*:1",
        ] {
            assert!(parse(rest).is_err(), "{rest}");
        }
    }
}
