//! Orders, which come over the control socket only.

use crate::shard::{Error, Instance};

use super::member_commands::verdict_page;
use super::page::Page;

/// Makes the process of the site whose id follows the preferred leader; `none`: nobody.
const PREFER: &str = "/preferred-leader/";
/// The operator's act for a survivor.
const FORCE: &str = "/force-new-cluster";
/// Starts a snapshot. The result appears in the status.
const SNAPSHOT: &str = "/snapshot";
/// Starts the adoption of this replica's database. The result appears in the status.
const ADOPT: &str = "/snapshot/adopt";
/// Creates the shard. The client repeats it for as long as the answer is 202.
const INIT: &str = "/init";
/// Lets a halted lineage continue.
const RESUME: &str = "/resume";
/// The id of no site.
const NOBODY: i32 = -1;

/// Obeys, and says what became of it: 409 with the reason where nothing was done.
pub(super) fn obey(path: &str, instance: &Instance) -> Page {
    let obeyed = match path.strip_prefix(PREFER) {
        Some("none") => instance.prefer_site(NOBODY),
        Some(site) => match site.parse::<u16>() {
            Ok(site) => instance.prefer_site(site.into()),
            Err(_) => return Page::text(404, "no such site\n"),
        },
        None if path == INIT => return verdict_page(instance.runtime.initialize(), instance),
        None if path == RESUME => instance.resume(),
        None if path == FORCE => instance.force_new_cluster(),
        None if path == SNAPSHOT || path == ADOPT => instance.request_snapshot(path == ADOPT),
        None => {
            let known = format!("{PREFER}SITE, {INIT}, {RESUME}, {FORCE}, {SNAPSHOT} and {ADOPT}");
            return Page::text(404, format!("no such order; known are {known}\n"));
        }
    };
    match obeyed {
        Ok(()) => Page::text(200, "done\n"),
        // It may have been done.
        Err(Error::Unfinished(text)) => Page::text(504, format!("{text}\n")),
        Err(error) => Page::text(409, format!("{error}\n")),
    }
}

/// The response to a request whose result is not text: 200 with the bytes, or 409 with the reason.
pub(super) fn binary(result: Result<Vec<u8>, String>) -> Vec<u8> {
    match result {
        Ok(body) => {
            let head = format!(
                "HTTP/1.1 200 OK\r\nContent-Type: application/octet-stream\r\nContent-Length: {}\r\n\
                 Connection: close\r\n\r\n",
                body.len()
            );
            [head.as_bytes(), &body].concat()
        }
        Err(reason) => Page::text(409, format!("{reason}\n")).into_bytes(false),
    }
}
