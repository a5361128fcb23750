# cmake -D CARGO=.. -D ROOT=.. -D TARGET_DIR=.. -D PROFILE=.. -D "WHAT=build --bin=NAME" -D "COPIES=FILE=TO|FILE=TO"
#   -P cargo_build.cmake
#
# Runs cargo, and copies each FILE that it built to its TO when that differs. Where cargo puts a file depends on what
# the environment and cargo's own configuration say ([build] target adds a directory, for one), so cargo is asked: it
# names each file that it built, or found up to date, in a line of JSON. Its messages for people go to standard error.

# The build of raft-rs fails if $PROTOC is not of version 3. Without the variable it uses a compiler of its own.
if(DEFINED ENV{PROTOC})
  execute_process(COMMAND "$ENV{PROTOC}" --version OUTPUT_VARIABLE protoc_version ERROR_QUIET)
  if(NOT protoc_version MATCHES "^libprotoc 3\\.[1-9]")
    unset(ENV{PROTOC})
  endif()
endif()

# CMake closes the descriptors of make's jobserver, and cargo warns if these variables still name them.
unset(ENV{MAKEFLAGS})
unset(ENV{MFLAGS})

separate_arguments(WHAT UNIX_COMMAND "${WHAT}")
execute_process(
  COMMAND "${CMAKE_COMMAND}" -E env "CARGO_TARGET_DIR=${TARGET_DIR}"
          "${CARGO}" ${WHAT} --locked --profile ${PROFILE} --manifest-path "${ROOT}/Cargo.toml"
          --message-format=json-render-diagnostics
  WORKING_DIRECTORY "${ROOT}"
  OUTPUT_VARIABLE artifacts
  RESULT_VARIABLE failed)
if(failed)
  message(FATAL_ERROR "mako-raft: \"${CARGO} ${WHAT}\" failed (${failed}); see its output above.")
endif()

string(REPLACE "|" ";" COPIES "${COPIES}")
foreach(copy IN LISTS COPIES)
  string(REGEX MATCH "^([^=]*)=(.*)$" copy "${copy}")
  set(file "${CMAKE_MATCH_1}")
  set(to "${CMAKE_MATCH_2}")
  string(REGEX REPLACE "([][+.*?()^$])" "\\\\\\1" pattern "${file}")
  if(NOT artifacts MATCHES "\"([^\"]*/${pattern})\"")
    message(FATAL_ERROR
      "mako-raft: ${CARGO} did not build ${file}. Check the target in CARGO_BUILD_TARGET or "
      "cargo's configuration ([build] target): it must support shared libraries and match your C++ compiler.")
  endif()
  set(built "${CMAKE_MATCH_1}")

  get_filename_component(directory "${to}" DIRECTORY)
  file(MAKE_DIRECTORY "${directory}")
  execute_process(COMMAND "${CMAKE_COMMAND}" -E copy_if_different "${built}" "${to}" RESULT_VARIABLE failed)
  if(failed)
    message(FATAL_ERROR "mako-raft: cannot copy cargo's output ${built} to ${to}.")
  endif()
endforeach()
