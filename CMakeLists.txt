# mako-raft for CMake projects: add_subdirectory(<this directory>), then link one of
#
#   MakoRaft::helper      Mako's C++ functions (compiled into your program), on top of the C ABI
#   MakoRaft::raft_impl   those of namespace raft_impl only, for trees that choose at run time
#   MakoRaft::mako_raft   the C ABI alone: libmako_raft.so, built by cargo
#
# As the top project it builds the library and the command mako-raft, installs both, and makes packages (cpack).
#
# Options:
#   MAKO_USE_RAFT         ON when this is the top project, OFF otherwise; with OFF nothing is defined here.
#   MAKO_RAFT_TLS         ON by default; with OFF, TLS is left out and the raft.tls settings are an error.
#   MAKO_RAFT_TESTS       ON: our own tests and examples, under ctest.
#   MAKO_RAFT_LIBRARY_ONLY
#                         ON: the top project builds only the library, and installs and packages nothing.
#   MAKO_RAFT_CARGO       the cargo to call; found on PATH and in ~/.cargo/bin otherwise.
#   MAKO_RAFT_CARGO_PROFILE
#                         a profile of Cargo.toml, instead of test for Debug builds and release for all others.
#   MAKO_RAFT_CARGO_TARGET_DIR
#                         where cargo builds: its own target folder when this is the top project, else in the build tree.
#   MAKO_RAFT_MAINTAINER  the Debian package's maintainer, as "NAME <ADDRESS>".
cmake_minimum_required(VERSION 3.18)

if(CMAKE_SOURCE_DIR STREQUAL CMAKE_CURRENT_SOURCE_DIR)
  set(MAKO_RAFT_IS_TOP ON)
else()
  set(MAKO_RAFT_IS_TOP OFF)
endif()

if(MAKO_RAFT_IS_TOP)
  project(mako_raft LANGUAGES C CXX)
endif()

option(MAKO_USE_RAFT "Replicate through the mako-raft library" ${MAKO_RAFT_IS_TOP})
if(NOT MAKO_USE_RAFT)
  set(mako_raft_off "mako-raft: MAKO_USE_RAFT is OFF, so no target MakoRaft::... is defined; configure with -DMAKO_USE_RAFT=ON to link one")
  message(STATUS "${mako_raft_off}")
  if(MAKO_RAFT_IS_TOP)
    # Else a build of nothing would pass for one of the library.
    add_custom_target(mako_raft_is_off ALL COMMAND "${CMAKE_COMMAND}" -E echo "${mako_raft_off}" VERBATIM)
  endif()
  return()
endif()
option(MAKO_RAFT_TLS "Build mako-raft with TLS" ON)
option(MAKO_RAFT_TESTS "Build mako-raft's own tests" OFF)
if(MAKO_RAFT_IS_TOP)
  option(MAKO_RAFT_LIBRARY_ONLY "Build only the library: no command, installation or packages" OFF)
else()
  # A project that adds us decides itself what it installs.
  set(MAKO_RAFT_LIBRARY_ONLY ON)
endif()

set(MAKO_RAFT_ROOT "${CMAKE_CURRENT_SOURCE_DIR}")
include(cmake/cargo_library.cmake)
include(cmake/targets.cmake)
if(NOT MAKO_RAFT_LIBRARY_ONLY)
  include(cmake/install.cmake)
  include(cmake/package.cmake)
endif()

if(MAKO_RAFT_TESTS)
  enable_testing()
  add_subdirectory(ctest)
endif()
