//! Finds the CMake commands that need a target which exists only with this library.

use super::cmake::Command;

/// The names of the applications that the user has added, and that need the library.
pub struct Applications<'a>(Vec<&'a str>);

impl<'a> Applications<'a> {
    pub fn find(commands: &'a [Command<'a>], uses_library: &dyn Fn(&str) -> bool) -> Self {
        let needs_library = |application: &&Command| {
            let mut sources = application.arguments.iter().flat_map(|(list, _)| list.split(';'));
            // A leading variable usually names the root of the tree.
            application.first() == "mako_bank"
                || sources.any(|it| uses_library(it.split_once("}/").map_or(it, |(_, path)| path)))
        };
        let applications = commands.iter().filter(|it| it.name == "add_apps");
        Self(applications.filter(needs_library).map(Command::first).collect())
    }

    /// Whether the command concerns only these applications, so that a guard loses nothing.
    pub fn own(&self, command: &Command) -> bool {
        let subjects = self.subjects(command);
        subjects.iter().all(|it| self.0.contains(it))
            && subjects.iter().any(|it| !command.tested_targets.contains(it))
    }

    /// An application that the command needs, although it also serves something else.
    pub fn shared_by(&self, command: &Command) -> Option<&'a str> {
        let takes_targets = matches!(
            &*command.name,
            "add_custom_command"
                | "add_custom_target"
                | "add_test"
                | "foreach"
                | "get_target_property"
        );
        let is_needed = |name: &&str| {
            let in_expression = |word: &str| {
                let mut queries =
                    word.split("$<TARGET_").skip(1).filter_map(|it| it.split_once(':'));
                queries.any(|(query, rest)| {
                    !query.ends_with("EXISTS") && rest.split(['>', ',']).next() == Some(*name)
                })
            };
            self.subjects(command).contains(name)
                || (takes_targets && command.has(name))
                || command.arguments.iter().any(|(word, _)| in_expression(word))
        };
        let mut untested = self.0.iter().copied().filter(|it| !command.tested_targets.contains(it));
        untested.find(is_needed).filter(|_| !self.own(command))
    }

    /// The targets that the command defines, configures, installs or adds as dependencies.
    fn subjects<'b>(&self, command: &Command<'b>) -> Vec<&'b str> {
        let words = command.arguments.iter().flat_map(|&(list, _)| list.split(';'));
        let is_target = |word: &&str| {
            self.0.contains(word) || !word.bytes().all(|it| it.is_ascii_uppercase() || it == b'_')
        };
        match &*command.name {
            "if" | "elseif" | "else" | "endif" => Vec::new(),
            _ if matches!(command.first(), "TARGET" | "TARGETS") => {
                words.skip(1).take_while(is_target).collect()
            }
            "set_target_properties" => words.take_while(is_target).collect(),
            "add_dependencies" if !self.0.contains(&command.first()) => words.skip(1).collect(),
            name if name.starts_with("add_") || name.starts_with("target_") => {
                words.take(1).collect()
            }
            _ => Vec::new(),
        }
    }
}
