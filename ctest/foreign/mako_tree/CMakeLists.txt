# A project with just the names that `mako-raft prepare-mako` looks for in Mako's build file.
cmake_minimum_required(VERSION 3.10)
project(model CXX)
option(MAKO_USE_RAFT "Selects (or not) the library" OFF)

add_library(txlog SHARED EXCLUDE_FROM_ALL provider.cc)
add_library(rrr INTERFACE)
add_custom_target(generated)

function(add_apps program source)
  add_executable(${program} ${source})
  target_link_libraries(${program} m txlog)  # txlog replicates
  add_dependencies(${program} generated txlog)
endfunction()

add_apps(own_raft src/deptran/server.cc caller.cc)
add_apps(application main.cc caller.cc)
