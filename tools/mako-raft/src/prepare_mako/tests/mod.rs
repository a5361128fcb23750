//! Runs the real edits on `model.txt`. Only the fingerprints are replaced, with the model's.

mod files;
mod hand_edits;
mod later_changes;
mod trees;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use super::edits::SOURCES;
use super::place::{Check, Place};
use super::requirements::NAMES;
use super::{run_with, text, tokens, Mode};

const BUILD: &str = "CMakeLists.txt";
const BUILD_FILE: &str = include_str!("../../../../../ctest/foreign/mako_tree/CMakeLists.txt");

/// The model's files without the lines that begin with `omitted`.
fn sources(omitted: char) -> BTreeMap<String, String> {
    let file = |section: &str| {
        let (path, body) = section.split_once('\n').unwrap();
        let lines = body.split_inclusive('\n').filter(|line| !line.starts_with(omitted));
        (format!("src/mako/{path}"), lines.map(|line| &line[1..]).collect())
    };
    with_required_names(include_str!("model.txt").split("== ").skip(1).map(file).collect())
}

fn with_required_names(mut files: BTreeMap<String, String>) -> BTreeMap<String, String> {
    for &(path, names) in NAMES {
        *files.entry(path.to_owned()).or_default() += &format!("uses({names});\n");
    }
    files
}

static PLACES: LazyLock<Vec<(&str, &[Place])>> = LazyLock::new(|| {
    let edited = sources('-');
    let mut files = Vec::new();
    for &(path, places) in SOURCES {
        let places = places.to_vec().leak();
        for place in places.iter_mut().filter(|it| matches!(it.check, Check::Known(_))) {
            let scope = &edited[path][place.locate(&edited[path]).unwrap()];
            place.check = Check::Known(vec![tokens::fingerprint(scope)].leak());
        }
        files.push((path, &*places));
    }
    files
});

struct Model(tempfile::TempDir);

impl Model {
    fn unedited() -> Self {
        Self::with(sources('+'))
    }

    fn edited_by_hand() -> Self {
        Self::with(sources('-'))
    }

    fn with(sources: BTreeMap<String, String>) -> Self {
        let model = Self(tempfile::tempdir().unwrap());
        model.write(BUILD, BUILD_FILE);
        for (path, text) in sources {
            model.write(&path, &text);
        }
        model
    }

    /// The name of a source is enough.
    fn path(&self, name: &str) -> PathBuf {
        let source = SOURCES.iter().find(|(path, _)| Path::new(path).ends_with(name));
        self.0.path().join(source.map_or(name, |(path, _)| path))
    }

    fn read(&self, name: &str) -> String {
        text::decode(&fs::read(self.path(name)).unwrap())
    }

    fn write(&self, name: &str, contents: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text::encode(contents)).unwrap();
    }

    fn replace(&self, name: &str, old: &str, new: &str) {
        let text = self.read(name);
        assert!(text.contains(old), "{name} lacks {old}");
        self.write(name, &text.replace(old, new));
    }

    /// Every file, including hidden ones.
    fn contents(&self) -> BTreeMap<String, String> {
        let (mut files, mut pending) = (BTreeMap::new(), vec![self.0.path().to_owned()]);
        while let Some(path) = pending.pop() {
            if path.is_dir() {
                pending.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            } else {
                let name = path.strip_prefix(&self.0).unwrap().to_str().unwrap();
                files.insert(name.to_owned(), self.read(name));
            }
        }
        files
    }

    fn run(&self, mode: Mode) -> String {
        run_with(&PLACES, self.0.path(), mode, false).unwrap()
    }

    /// Expects an error with all `parts`, and no change.
    fn refuses(&self, mode: Mode, parts: &[&str]) {
        let before = self.contents();
        let error = run_with(&PLACES, self.0.path(), mode, false).unwrap_err();
        assert!(parts.iter().all(|part| error.contains(part)), "{parts:?}: {error}");
        assert_eq!(self.contents(), before);
    }

    /// Prepares, repeats and undoes. Returns the prepared text of one file.
    fn round_trip(&self, mode: Mode, name: &str) -> String {
        let before = self.contents();
        self.run(mode);
        let prepared = self.read(name);
        assert!(self.run(mode).contains("already prepared"));
        self.run(Mode::Undo);
        assert_eq!(self.contents(), before);
        prepared
    }
}
