# Copy this folder anywhere. With mako-raft and libevent installed, build it with:
#   cmake -S . -B build -DCMAKE_BUILD_TYPE=Release && cmake --build build
# The files mako_* are the store on Mako, which is built in Mako's tree. See docs/kv-server.md.
cmake_minimum_required(VERSION 3.18)
project(kv_server LANGUAGES CXX)

if(NOT TARGET MakoRaft::mako_raft)
  find_package(MakoRaft REQUIRED)
endif()
find_package(Threads REQUIRED)
find_package(PkgConfig REQUIRED)
pkg_check_modules(LIBEVENT REQUIRED IMPORTED_TARGET libevent_core>=2.1)

# The protocol and the commands depend on neither library.
add_library(kv_commands STATIC commands.cc discovery.cc resp.cc session.cc)
target_include_directories(kv_commands PUBLIC .)
target_compile_features(kv_commands PUBLIC cxx_std_17)

add_executable(kv_server connection.cc main.cc server.cc shard_store.cc)
target_link_libraries(kv_server PRIVATE kv_commands MakoRaft::mako_raft PkgConfig::LIBEVENT Threads::Threads)
