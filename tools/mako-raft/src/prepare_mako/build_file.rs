//! The edits of Mako's CMakeLists.txt. The functions that they call are in cmake/mako.cmake.

use std::ops::Range;

use super::applications::Applications;
use super::cmake::{parse, Command, OPTION};
use super::{text, Mode};

pub const PATH: &str = "CMakeLists.txt";

/// The comment on the blocks that the command adds.
pub const MARK: &str = "# mako-raft prepare-mako";

/// A line that lands inside a comment would otherwise be added for ever.
const MAX_CHANGES: usize = 500;

const HELPER: &str = "MakoRaft::helper";
const LIBRARIES: &str = "${replication_libraries}";
const SELECT: &str = "mako_raft_select_libraries";
const EXAMPLES: &str = "mako_raft_add_examples";
const DISABLE_DISK: &str = "DISABLE_DISK";

/// What the tree has at a path that the build file names.
#[derive(PartialEq)]
pub enum Source {
    Missing,
    /// It includes our headers.
    NeedsLibrary,
    Other,
}

/// Returns the edited file, or everything that does not fit.
pub fn prepare(
    file: &str,
    mode: Mode,
    source_at: &dyn Fn(&str) -> Source,
) -> Result<String, Vec<String>> {
    let uses_library = |path: &str| source_at(path) == Source::NeedsLibrary;
    let mut file = file.to_owned();
    // Each change moves the offsets, so the file is parsed again.
    for _ in 0..MAX_CHANGES {
        let commands = parse(&file).map_err(|misfit| vec![misfit])?;
        let applications = Applications::find(&commands, &uses_library);
        let build = BuildFile::check(&file, &commands, &applications)?;
        let changed = build
            .add_option()
            .or_else(|| build.select_libraries())
            .or_else(|| build.accept_several_sources())
            .or_else(|| build.find_package())
            .or_else(|| build.guard_hand_edit(&applications))
            .or_else(|| build.guard_missing_example(source_at))
            .or_else(|| {
                if mode == Mode::Failover {
                    build.add_examples().or_else(|| build.disable_disk())
                } else {
                    build.remove_examples().or_else(|| build.restore_disk())
                }
            });
        match changed {
            Some(changed) => file = changed,
            None => return Ok(file),
        }
    }
    Err(vec!["an edit has no effect; move any `#[[` comment to lines of its own".to_owned()])
}

/// Whether the file has any of the names that only this command adds.
pub fn is_prepared(file: &str) -> bool {
    [MARK, LIBRARIES, SELECT, EXAMPLES].iter().any(|it| file.contains(it))
}

/// Each editing method returns the file with one more change, or `None` if its work is done.
struct BuildFile<'a> {
    file: &'a str,
    commands: &'a [Command<'a>],
    /// The definition of `add_apps`, beginning with its `function` command.
    add_apps: &'a [Command<'a>],
}

impl<'a> BuildFile<'a> {
    fn check(
        file: &'a str,
        commands: &'a [Command<'a>],
        applications: &Applications,
    ) -> Result<Self, Vec<String>> {
        let mut misfits = Vec::new();
        if !has_option(commands) && commands.iter().any(|it| it.is("set", OPTION)) {
            misfits.push(format!("it sets `{OPTION}`, and has no option of that name"));
        }
        let Some(definition) = find_add_apps(commands) else {
            misfits.push("expected one definition of the function `add_apps`".to_owned());
            return Err(misfits);
        };
        let add_apps = &commands[definition.clone()];
        let mut misfit = |command: &Command, problem: &str| {
            let line = text::line_number(file, command.span.start);
            misfits.push(format!("line {line}: {problem}"));
        };
        if !add_apps.iter().any(|it| it.name == "add_executable") {
            misfit(&add_apps[0], "`add_apps` does not call `add_executable`");
        }
        if !add_apps.iter().any(|it| links_txlog(it) || it.has(HELPER) || it.has(LIBRARIES)) {
            misfit(&add_apps[0], "`add_apps` links neither `txlog` nor `MakoRaft::helper`");
        }
        for (index, command) in commands.iter().enumerate() {
            let is_replaced = |word: &str| word == HELPER && definition.contains(&index);
            let mut words = command.arguments.iter().map(|(word, _)| word);
            if !command.is_guarded && words.any(|it| it.contains("MakoRaft::") && !is_replaced(it))
            {
                misfit(command, "put this use of `MakoRaft::` inside `if(MAKO_USE_RAFT)`");
            }
            if let Some(name) = applications.shared_by(command)
                && !command.is_guarded
            {
                misfit(command, &format!("put this use of `{name}` inside `if({OPTION})`"));
            }
        }
        if misfits.is_empty() {
            Ok(Self { file, commands, add_apps })
        } else {
            Err(misfits)
        }
    }

    /// A tree that has only Paxos lacks it. It must precede the other edits, which all test it.
    fn add_option(&self) -> Option<String> {
        if has_option(self.commands) {
            return None;
        }
        let project = self.commands.iter().find(|it| it.name == "project");
        let offset = project.map_or(0, |it| text::next_line(self.file, it.span.end));
        let line =
            format!("option({OPTION} \"Replicate with mako-raft instead of Paxos\" OFF)  {MARK}");
        Some(text::insert_lines(self.file, offset, "", &line))
    }

    fn select_libraries(&self) -> Option<String> {
        if !self.add_apps.iter().any(|it| it.name == SELECT) {
            let call = guarded(&format!("{SELECT}(${{ARGV0}} replication_libraries)"));
            let lines = format!("set(replication_libraries txlog)\n{call}");
            let offset = text::next_line(self.file, self.add_apps[0].span.end);
            return Some(text::insert_lines(self.file, offset, "  ", &lines));
        }
        if let Some(helper) = self.add_apps.iter().find_map(|it| it.find(HELPER)) {
            return Some(text::replace(self.file, helper, LIBRARIES));
        }
        if !self.add_apps.iter().any(|it| it.has(LIBRARIES)) {
            let txlog = self.add_apps.iter().find(|it| links_txlog(it))?.find("txlog")?;
            return Some(text::replace(self.file, txlog, LIBRARIES));
        }
        // A program that links txlog depends on it anyway, and the others need not wait for it.
        let surplus = self.add_apps.iter().find_map(|command| match &*command.name {
            "add_dependencies" => command.find("txlog").or(command.find(LIBRARIES)),
            _ if command.has(LIBRARIES) => command.find("txlog").or(command.find("rrr")),
            _ => None,
        })?;
        Some(text::remove(self.file, surplus))
    }

    fn accept_several_sources(&self) -> Option<String> {
        if self.add_apps.iter().any(|it| it.has("${ARGN}")) {
            return None;
        }
        let end = self.add_apps.iter().find(|it| it.name == "add_executable")?.span.end - 1;
        Some(text::replace(self.file, end..end, " ${ARGN}"))
    }

    fn find_package(&self) -> Option<String> {
        let start = self.add_apps[0].span.start;
        if self.commands.iter().any(|it| finds_package(it) && it.span.start < start) {
            return None;
        }
        let lines = guarded("find_package(MakoRaft REQUIRED)");
        Some(text::insert_lines(self.file, text::line_start(self.file, start), "", &lines))
    }

    /// Earlier manuals had users find the package and add their applications unconditionally.
    fn guard_hand_edit(&self, applications: &Applications) -> Option<String> {
        let mut unguarded = self.commands.iter().filter(|it| !it.is_guarded);
        let span = &unguarded.find(|it| finds_package(it) || applications.own(it))?.span;
        Some(self.enclose(span, &format!("if({OPTION})")))
    }

    /// Commit 3f2c08ec names an example that it lacks, so CMake generates no target at all.
    fn guard_missing_example(&self, source_at: &dyn Fn(&str) -> Source) -> Option<String> {
        self.commands.iter().filter(|it| it.name == "add_apps").find_map(|command| {
            let (path, _) = command.arguments.get(1)?;
            // Any other mention may generate the file, or is this guard.
            let is_missing = path.starts_with("examples/")
                && !path.contains(['$', ';'])
                && self.file.matches(path).count() == 1
                && source_at(path) == Source::Missing;
            let condition = format!("if(EXISTS \"${{CMAKE_CURRENT_SOURCE_DIR}}/{path}\")  {MARK}");
            is_missing.then(|| self.enclose(&command.span, &condition))
        })
    }

    fn enclose(&self, span: &Range<usize>, condition: &str) -> String {
        let indentation = text::indentation(self.file, span.start);
        let start = text::line_start(self.file, span.start);
        let end = text::next_line(self.file, span.end);
        let file = text::insert_lines(self.file, end, indentation, "endif()");
        let file = text::replace(&file, start..start, "  ");
        text::insert_lines(&file, start, indentation, condition)
    }

    /// They come last, so that a target of the same name that the user has added takes precedence.
    fn add_examples(&self) -> Option<String> {
        let is_needed = !self.commands.iter().any(|it| it.name == EXAMPLES);
        let lines = guarded(&format!("{EXAMPLES}()"));
        is_needed.then(|| text::insert_lines(self.file, self.file.len(), "", &lines))
    }

    /// The call is still there if the record for the undo was lost.
    fn remove_examples(&self) -> Option<String> {
        let block = self.blocks().find(|it| it[1].name == EXAMPLES);
        block.map(|it| self.without(it)).or_else(|| {
            let call = self.commands.iter().find(|it| it.name == EXAMPLES)?;
            Some(text::remove(self.file, call.span.clone()))
        })
    }

    /// A normal variable also overrides the value in an existing build directory.
    fn disable_disk(&self) -> Option<String> {
        let first = self
            .commands
            .iter()
            .find(|it| it.is("if", DISABLE_DISK) || it.is("set", DISABLE_DISK))?;
        let lines = guarded(&format!("set({DISABLE_DISK} ON)"));
        let start = text::line_start(self.file, first.span.start);
        (first.name == "if").then(|| text::insert_lines(self.file, start, "", &lines))
    }

    /// Leaves a block that the user has written.
    fn restore_disk(&self) -> Option<String> {
        let block = self.blocks().find(|it| {
            it[1].is("set", DISABLE_DISK)
                && self.file[it[0].span.end..it[1].span.start].contains(MARK)
        })?;
        Some(self.without(block))
    }

    /// Each `if` on the option that encloses one command.
    fn blocks(&self) -> impl Iterator<Item = &'a [Command<'a>]> {
        self.commands.windows(3).filter(|it| it[0].is("if", OPTION) && it[2].name == "endif")
    }

    fn without(&self, block: &[Command]) -> String {
        let start = text::line_start(self.file, block[0].span.start);
        text::replace(self.file, start..text::next_line(self.file, block[2].span.end), "")
    }
}

fn find_add_apps(commands: &[Command]) -> Option<Range<usize>> {
    let mut starts = (0..commands.len()).filter(|&it| commands[it].is("function", "add_apps"));
    let start = starts.next().filter(|_| starts.next().is_none())?;
    Some(start..start + commands[start..].iter().position(|it| it.name == "endfunction")?)
}

fn has_option(commands: &[Command]) -> bool {
    commands.iter().any(|it| it.is("option", OPTION))
}

fn links_txlog(command: &Command) -> bool {
    command.name == "target_link_libraries" && command.has("txlog")
}

fn finds_package(command: &Command) -> bool {
    command.is("find_package", "MakoRaft")
}

/// The comments keep an undo from confusing these lines with a block of the user's beside them.
fn guarded(command: &str) -> String {
    format!("if({OPTION})  {MARK}\n  {command}\nendif()  {MARK}")
}
