//! Finds the programs and libraries that CMake has built.

use std::path::PathBuf;
use std::{env, fs};

/// The absolute path of `mako-raft`, or of the file of a CMake target.
///
/// `mako_raft_driver_programs` in CMake writes each path to `programs/NAME` next to the driver. If
/// `$PROCESS_TEST_PROGRAMS` is set, it names a directory with the programs themselves instead.
pub fn path(name: &str) -> PathBuf {
    let path = if let Some(directory) = env::var_os("PROCESS_TEST_PROGRAMS") {
        let directory = std::path::absolute(directory).unwrap();
        let library = directory.join(format!("lib{name}.so"));
        if library.exists() {
            library
        } else {
            directory.join(name)
        }
    } else {
        let directory = env::current_exe().unwrap().with_file_name("programs");
        // Multi-configuration generators have a directory for each value of `ctest -C`.
        let entry = directory.join(env::var("CMAKE_CONFIG_TYPE").unwrap_or_default()).join(name);
        let entry = if entry.exists() { entry } else { directory.join(name) };
        match fs::read_to_string(&entry) {
            Ok(path) => path.into(),
            Err(error) => panic!(
                "cannot read {}: {error}; build the driver with CMake, or set PROCESS_TEST_PROGRAMS",
                entry.display()
            ),
        }
    };
    assert!(path.exists(), "{} does not exist; build {name} first", path.display());
    path
}
