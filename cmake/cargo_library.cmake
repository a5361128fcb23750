# Builds libmako_raft with cargo, and the command mako-raft unless MAKO_RAFT_LIBRARY_ONLY is set.
#
# Sets: MAKO_RAFT_SONAME, MAKO_RAFT_LIBRARY_DIR, MAKO_RAFT_LIBRARY (the shared library), MAKO_RAFT_COMMAND. A static
# library is not offered: it would show the symbols of every crate in it, and clash with
# those of another Rust static library in the same program. Mako links one.
# Defines the target mako_raft_cargo. Cargo is called on every build: it knows best what is out of
# date, and a build with nothing to do takes it a fraction of a second.

# The same name as in tools/library/build.rs.
set(MAKO_RAFT_SONAME libmako_raft.so.0)

# The cargo of PATH first, as scripts/tools.sh has it. Behind it, where rustup installs one: shells have that on their
# PATH, others that start a build may not.
set(mako_raft_cargo_places "")
if(NOT "$ENV{CARGO_HOME}" STREQUAL "")
  list(APPEND mako_raft_cargo_places "$ENV{CARGO_HOME}/bin")
endif()
if(NOT "$ENV{HOME}" STREQUAL "")
  list(APPEND mako_raft_cargo_places "$ENV{HOME}/.cargo/bin")
endif()
find_program(MAKO_RAFT_CARGO cargo PATHS ${mako_raft_cargo_places})
if(NOT MAKO_RAFT_CARGO)
  message(FATAL_ERROR
    "mako-raft: no cargo found. Install a Rust toolchain (https://rustup.rs), "
    "or pass -DMAKO_RAFT_CARGO=/path/to/cargo.")
endif()

# Debug builds get cargo's test profile, all others its release profile. A multi-configuration generator
# has one library for all of its configurations, the release one.
get_property(multi_config GLOBAL PROPERTY GENERATOR_IS_MULTI_CONFIG)
if(MAKO_RAFT_CARGO_PROFILE)
  set(mako_raft_profile ${MAKO_RAFT_CARGO_PROFILE})
elseif(NOT multi_config AND CMAKE_BUILD_TYPE STREQUAL "Debug")
  set(mako_raft_profile test)
else()
  set(mako_raft_profile release)
endif()

# One folder for the library, the commands, and what `cargo build` and `cargo test` make. A project that adds us finds
# its copy of the source as it was.
set(mako_raft_target_dir "${CMAKE_CURRENT_BINARY_DIR}/cargo")
if(MAKO_RAFT_IS_TOP)
  set(mako_raft_target_dir "${MAKO_RAFT_ROOT}/target")
  if(NOT "$ENV{CARGO_TARGET_DIR}" STREQUAL "")
    get_filename_component(mako_raft_target_dir "$ENV{CARGO_TARGET_DIR}" ABSOLUTE BASE_DIR "${MAKO_RAFT_ROOT}")
  endif()
endif()
set(MAKO_RAFT_CARGO_TARGET_DIR "${mako_raft_target_dir}" CACHE PATH "Where cargo builds; several build trees may share one")
set(MAKO_RAFT_LIBRARY_DIR "${CMAKE_CURRENT_BINARY_DIR}/lib")
set(MAKO_RAFT_LIBRARY "${MAKO_RAFT_LIBRARY_DIR}/${MAKO_RAFT_SONAME}")
set(MAKO_RAFT_COMMAND "${CMAKE_CURRENT_BINARY_DIR}/bin/mako-raft")

# mako_raft_run_cargo(<variable> <what> <file>=<to>...): sets the variable to a command that builds what, and copies each
# file. Always of the whole workspace, which decides with which features crates are built: else each of two calls would
# compile them anew.
function(mako_raft_run_cargo variable what)
  string(REPLACE ";" "|" copies "${ARGN}")
  if(NOT MAKO_RAFT_TLS)
    string(APPEND what " --no-default-features")
  endif()
  set(${variable} "${CMAKE_COMMAND}" -D "CARGO=${MAKO_RAFT_CARGO}" -D "ROOT=${MAKO_RAFT_ROOT}"
    -D "TARGET_DIR=${MAKO_RAFT_CARGO_TARGET_DIR}" -D "PROFILE=${mako_raft_profile}" -D "WHAT=build --workspace ${what}"
    -D "COPIES=${copies}" -P "${MAKO_RAFT_ROOT}/cmake/cargo_build.cmake" PARENT_SCOPE)
endfunction()

# A copy under the SONAME, so that what is linked is what is loaded; copied only when it differs, so
# that programs are not linked again for nothing. The host's linker and compiler settings are
# cargo's own business: RUSTFLAGS and the like are taken from the environment as usual.
set(mako_raft_what "--lib --exclude=mako-raft-tests --exclude=mako-raft-simulator")
set(mako_raft_copies "libmako_raft.so=${MAKO_RAFT_LIBRARY}")
set(mako_raft_byproducts "${MAKO_RAFT_LIBRARY}" "${MAKO_RAFT_LIBRARY_DIR}/libmako_raft.so")
if(NOT MAKO_RAFT_LIBRARY_ONLY)
  string(APPEND mako_raft_what " --bin=mako-raft")
  list(APPEND mako_raft_copies "mako-raft=${MAKO_RAFT_COMMAND}")
  list(APPEND mako_raft_byproducts "${MAKO_RAFT_COMMAND}")
endif()
mako_raft_run_cargo(mako_raft_build "${mako_raft_what}" ${mako_raft_copies})
set(mako_raft_write_files "")
# A command for another machine can't print them here.
if(NOT MAKO_RAFT_LIBRARY_ONLY AND NOT CMAKE_CROSSCOMPILING)
  set(MAKO_RAFT_COMMAND_FILES "${CMAKE_CURRENT_BINARY_DIR}/command_files")
  set(mako_raft_write_files COMMAND "${CMAKE_COMMAND}" -D "COMMAND=${MAKO_RAFT_COMMAND}"
    -D "TO=${MAKO_RAFT_COMMAND_FILES}" -P "${MAKO_RAFT_ROOT}/cmake/command_files.cmake")
endif()
add_custom_target(mako_raft_cargo ALL
  COMMAND ${mako_raft_build}
  COMMAND "${CMAKE_COMMAND}" -E create_symlink ${MAKO_RAFT_SONAME} "${MAKO_RAFT_LIBRARY_DIR}/libmako_raft.so"
  ${mako_raft_write_files}
  BYPRODUCTS ${mako_raft_byproducts}
  WORKING_DIRECTORY "${MAKO_RAFT_ROOT}"
  USES_TERMINAL
  VERBATIM
  COMMENT "mako-raft: cargo build (profile ${mako_raft_profile})")
