//! `mako-raft generate`: files for the package, from the command line's own description.

use clap::{Arg, ArgAction, Command, CommandFactory};
use clap_complete::shells::{Bash, Fish, Zsh};
use clap_mangen::roff::{bold, italic, roman, Inline, Roff};

use crate::arguments::{Arguments, Generate, Shell};
use crate::{convert, Unfinished};

const NAME: &str = "mako-raft";

const DESCRIPTION: &str = "\
mako-raft is the operator's tool for shards that replicate their logs with the mako-raft library. \
Commands that talk to a shard read the same YAML files as its replicas. They query replicas over \
their status ports, and send requests that change something over the control socket of a replica \
on the same machine. With --operator, all requests go to the status ports. --address and --certs \
then replace the addresses and the TLS paths in the files.";

const ENVIRONMENT: &[(&str, &str)] = &[
    (
        "MAKO_RAFT_KEY",
        "Overrides the setting raft.key of the shard's files, as it does for a replica: for example \
         MAKO_RAFT_CONTROL_SOCKET or MAKO_RAFT_DATA_DIR. If a replica was started with such \
         variables, give the command the same ones. docs/configuration.md lists all settings.",
    ),
    ("RUST_LOG", "The level of the messages on standard error: error, warn, info (default) or debug."),
    ("XDG_RUNTIME_DIR, RUNTIME_DIRECTORY", "Used to find the control socket if raft.control_socket is not set."),
];

const FILES: &[(&str, &str)] = &[
    ("FILE.yml", "The shard's configuration. There is no default location."),
    ("raft.data_dir", "The directory with a replica's Raft log and snapshot."),
    (
        "raft.control_socket",
        "The Unix socket on which a replica accepts commands. Run mako-raft as the replica's user.",
    ),
    ("raft.tls.ca, raft.tls.cert, raft.tls.key", "The PEM files for TLS."),
    ("/usr/share/doc/mako-raft/", "The manual and the licences."),
    (
        "/usr/share/mako-raft/",
        "Example programs and configurations, a systemd unit, and monitoring files.",
    ),
];

const SEE_ALSO: &str = "\
The manual starts at /usr/share/doc/mako-raft/README.md. If mako-raft was not installed from the \
Debian package, replace /usr with the installation prefix.";

pub fn run(wish: &Generate) -> Result<String, Unfinished> {
    let (mut command, mut out) = (Arguments::command(), Vec::new());
    match wish {
        Generate::Man => return manual(command),
        Generate::Completions { shell: Shell::Bash } => {
            clap_complete::generate(Bash, &mut command, NAME, &mut out)
        }
        Generate::Completions { shell: Shell::Fish } => {
            clap_complete::generate(Fish, &mut command, NAME, &mut out)
        }
        Generate::Completions { shell: Shell::Zsh } => {
            clap_complete::generate(Zsh, &mut command, NAME, &mut out)
        }
    }
    String::from_utf8(out).map_err(|error| Unfinished::Failed(error.to_string()))
}

/// One page for all commands. Everything about a command comes from its `--help`.
fn manual(mut root: Command) -> Result<String, Unfinished> {
    root.build();
    let mut page = Roff::new();
    let source = format!("{NAME} {}", root.get_version().unwrap_or_default());
    page.control("TH", ["MAKO\\-RAFT", "1", "\"\"", &source, "User Commands"]);
    // Hyphenation would break options and paths.
    page.control("nh", []).control("ad", ["l"]);
    page.control("SH", ["NAME"]).text([roman(format!("{NAME} - operate a replicated Mako shard"))]);
    page.control("SH", ["SYNOPSIS"]).text(synopsis(&root));
    page.control("SH", ["DESCRIPTION"]).text([roman(DESCRIPTION)]);
    page.control("SH", ["OPTIONS"]);
    root.get_arguments().filter(|arg| !arg.is_hide_set()).for_each(|arg| option(&mut page, arg));

    let commands = descendants(&root);
    page.control("SH", ["COMMANDS"]);
    for command in commands.iter().filter(|command| !command.has_subcommands()) {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        item(&mut page, vec![bold(full_name(command))], &about);
    }
    for command in commands {
        command_section(&mut page, command)?;
    }

    paragraphs(&mut page, &after_help(&root), "SH");
    for (title, items) in [("ENVIRONMENT", ENVIRONMENT), ("FILES", FILES)] {
        page.control("SH", [title]);
        items.iter().for_each(|(name, text)| item(&mut page, vec![bold(*name)], text));
    }
    page.control("SH", ["SEE ALSO"]).text([bold("systemd.service"), roman("(5)")]);
    page.control("PP", []).text([roman(SEE_ALSO)]);
    Ok(page.render())
}

/// All visible commands below `parent`, each followed by its own subcommands.
fn descendants(parent: &Command) -> Vec<&Command> {
    let visible = parent.get_subcommands().filter(|command| !command.is_hide_set());
    visible.flat_map(|command| [command].into_iter().chain(descendants(command))).collect()
}

fn full_name(command: &Command) -> &str {
    command.get_bin_name().unwrap_or(command.get_name())
}

fn after_help(command: &Command) -> String {
    let text = command.get_after_long_help().or(command.get_after_help());
    text.map(ToString::to_string).unwrap_or_default()
}

fn command_section(page: &mut Roff, command: &Command) -> Result<(), Unfinished> {
    page.control("SH", [full_name(command).to_uppercase().replace('-', "\\-").as_str()]);
    if command.get_name() == "convert" {
        // It accepts Mako's own arguments, so clap knows neither its options nor its help.
        paragraphs(page, &convert::run(&["--help".to_owned()])?, "SS");
        return Ok(());
    }
    page.text(synopsis(command));
    if let Some(about) = command.get_long_about().or(command.get_about()) {
        paragraphs(page, &format!("{}.", about.to_string().trim_end_matches('.')), "SS");
    }
    own_arguments(command).for_each(|arg| option(page, arg));
    paragraphs(page, &after_help(command), "SS");
    Ok(())
}

/// Leaves out `--help` and `--version`, which the page describes once.
fn own_arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|arg| {
        !arg.is_hide_set() && !matches!(arg.get_action(), ArgAction::Help | ArgAction::Version)
    })
}

fn synopsis(command: &Command) -> Vec<Inline> {
    let mut line = vec![bold(full_name(command))];
    for arg in own_arguments(command) {
        let (open, close) = if arg.is_required_set() { (" ", "") } else { (" [", "]") };
        line.push(roman(open));
        line.extend(usage(arg, flags(arg).first().map_or("", String::as_str)));
        line.push(roman(close));
        if matches!(arg.get_action(), ArgAction::Append | ArgAction::Count) {
            line.push(roman("..."));
        }
    }
    if command.has_subcommands() {
        let names = command.get_subcommands().filter(|part| !part.is_hide_set());
        let names: Vec<&str> = names.map(Command::get_name).collect();
        line.push(roman(format!(" {{{}}} ...", names.join(" | "))));
    }
    line
}

/// The short and the long form; empty for a positional argument.
fn flags(arg: &Arg) -> Vec<String> {
    let short = arg.get_short().map(|letter| format!("-{letter}"));
    short.into_iter().chain(arg.get_long().map(|word| format!("--{word}"))).collect()
}

/// `flag`, followed by the names of the argument's values.
fn usage(arg: &Arg, flag: &str) -> Vec<Inline> {
    let names = arg.get_value_names().map(|names| names.join(" "));
    let value = italic(names.unwrap_or_else(|| arg.get_id().as_str().to_uppercase()));
    if arg.is_positional() {
        vec![value]
    } else if arg.get_action().takes_values() {
        vec![bold(flag), roman(" "), value]
    } else {
        vec![bold(flag)]
    }
}

fn option(page: &mut Roff, arg: &Arg) {
    let help = arg.get_long_help().or(arg.get_help());
    let mut text = help.map(ToString::to_string).unwrap_or_default();
    if arg.get_action().takes_values() {
        let values = arg.get_possible_values();
        let values = values.iter().filter(|value| !value.is_hide_set());
        let defaults = arg.get_default_values().iter();
        let values: Vec<_> = values.map(|value| value.get_name().into()).collect();
        let defaults: Vec<_> = defaults.map(|value| value.to_string_lossy()).collect();
        for (label, list) in [("one of", values), ("default", defaults)] {
            if !list.is_empty() {
                text += &format!(" ({label}: {})", list.join(", "));
            }
        }
    }
    item(page, usage(arg, &flags(arg).join(", ")), &text);
}

fn item(page: &mut Roff, term: Vec<Inline>, text: &str) {
    page.control("TP", []).text(term).text([roman(one_line(text))]);
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Typesets a help text. The exit status comes last, under a heading made with the macro `heading`.
fn paragraphs(page: &mut Roff, text: &str, heading: &str) {
    let mut statuses = None;
    for paragraph in text.split("\n\n").filter(|paragraph| !paragraph.trim().is_empty()) {
        if let Some(list) = paragraph.strip_prefix("Exit status:") {
            statuses = Some(one_line(list));
        } else if paragraph.starts_with("  ") {
            table(page, paragraph);
        } else if paragraph.starts_with("Example") {
            // Each line is a command of its own.
            page.control("PP", []);
            for line in paragraph.lines() {
                page.text([roman(line)]).control("br", []);
            }
        } else {
            page.control("PP", []).text([roman(one_line(paragraph))]);
        }
    }
    if let Some(list) = statuses {
        page.control(heading, ["EXIT STATUS"]);
        exit_statuses(page, &list);
    }
}

/// Typesets rows of the form `  TERM  text`. A line that is indented further continues the text.
fn table(page: &mut Roff, rows: &str) {
    for row in rows.lines() {
        if row.starts_with("   ") {
            page.text([roman(row.trim())]);
        } else if let Some((term, text)) = row.trim().split_once("  ") {
            item(page, vec![bold(term)], text);
        } else {
            page.control("PP", []).text([bold(row.trim())]);
        }
    }
}

/// Typesets a list of the form `0 text; 1 text`, in which a text may have semicolons too.
fn exit_statuses(page: &mut Roff, list: &str) {
    let mut statuses: Vec<(&str, String)> = Vec::new();
    for clause in list.trim_end_matches('.').split("; ") {
        let numbered = clause.split_once(' ').filter(|(status, _)| status.parse::<u8>().is_ok());
        match (numbered, statuses.last_mut()) {
            (Some((status, text)), _) => statuses.push((status, text.to_owned())),
            (None, Some((_, text))) => *text += &format!("; {clause}"),
            (None, None) => {
                page.text([roman(clause)]);
            }
        }
    }
    statuses.sort();
    statuses.iter().for_each(|(status, text)| item(page, vec![bold(*status)], text));
}
