# The tests of examples/kv_server. Each function test_NAME in test_*.py becomes the test kv_server.NAME.
# Those in test_sqlite.py are about examples/sqlite, and become sqlite_service.NAME.
# Those that apply to any store also become mako_kv_server.NAME, which runs on the stand-in for Mako.

find_package(PkgConfig QUIET)
if(PKG_CONFIG_FOUND)
  pkg_check_modules(LIBEVENT QUIET IMPORTED_TARGET libevent_core>=2.1)
endif()
# Only the system's interpreter sees Debian's packages.
find_program(MAKO_RAFT_KV_PYTHON python3 HINTS /usr/bin)
execute_process(COMMAND "${MAKO_RAFT_KV_PYTHON}" -c "import pytest" RESULT_VARIABLE lacks_pytest ERROR_QUIET)

function(mako_raft_plant copy source old new)
  add_custom_command(OUTPUT ${copy}
    COMMAND "${CMAKE_COMMAND}" -D "SOURCE=${source}" -D COPY=${copy} -D "OLD=${old}" -D "NEW=${new}"
            -P "${CMAKE_CURRENT_SOURCE_DIR}/plant.cmake"
    DEPENDS "${source}" plant.cmake
    VERBATIM)
endfunction()

set(environment PYTHONDONTWRITEBYTECODE=1 PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 "KV_MAKO_RAFT=${MAKO_RAFT_COMMAND}")
if(LIBEVENT_FOUND AND NOT MAKO_RAFT_LIBRARY_ONLY)
  set(example "${MAKO_RAFT_ROOT}/examples/kv_server")
  add_subdirectory("${example}" example)

  add_executable(kv_fuzz_replay fuzz_replay.cc fuzz_target.cc)
  target_link_libraries(kv_fuzz_replay PRIVATE kv_commands)

  # A replica that believes that it leads reads without a barrier, which the history test must find.
  mako_raft_plant(stale_store.cc "${example}/shard_store.cc"
    "shard_.read_barrier(kBarrierTimeout)" "shard_.watch_state(UINT64_MAX)")
  foreach(kind stale losing)
    add_executable(kv_${kind}_server ${kind}_store.cc "$<FILTER:$<TARGET_OBJECTS:kv_server>,EXCLUDE,/shard_store[.]cc>")
    target_link_libraries(kv_${kind}_server PRIVATE kv_commands MakoRaft::mako_raft PkgConfig::LIBEVENT Threads::Threads)
    add_dependencies(kv_${kind}_server kv_server)
  endforeach()

  add_executable(mako_kv_server "${example}/mako_reader.cc" "${example}/mako_store.cc" "${example}/mako_worker.cc"
    "$<FILTER:$<TARGET_OBJECTS:kv_server>,EXCLUDE,/shard_store[.]cc>")
  target_include_directories(mako_kv_server PRIVATE ../mako_stand_in)
  target_link_libraries(mako_kv_server PRIVATE kv_commands compiled_helper stand_in_allocations PkgConfig::LIBEVENT)
  add_dependencies(mako_kv_server kv_server)

  add_library(kv_fast_clock SHARED fast_clock.c)

  add_executable(kv_tester kv_tester.cc)
  target_link_libraries(kv_tester PRIVATE kv_commands MakoRaft::mako_raft)
  add_test(NAME kv_server.its_database_passes_the_tester COMMAND kv_tester)

  foreach(target kv_fast_clock kv_commands kv_server mako_kv_server kv_fuzz_replay kv_tester)
    mako_raft_strict(${target})
  endforeach()

  add_custom_target(kv_checker ALL
    COMMAND "${MAKO_RAFT_CARGO}" build --quiet --locked --release --target-dir "${CMAKE_CURRENT_BINARY_DIR}/checker"
    WORKING_DIRECTORY "${CMAKE_CURRENT_SOURCE_DIR}/checker"
    VERBATIM
    COMMENT "mako-raft: kv-history-checker")

  add_custom_target(kv_redis_rs ALL
    COMMAND "${MAKO_RAFT_CARGO}" build --quiet --locked --target-dir "${CMAKE_CURRENT_BINARY_DIR}/redis-rs"
    WORKING_DIRECTORY "${CMAKE_CURRENT_SOURCE_DIR}/clients/rust"
    VERBATIM
    COMMENT "mako-raft: kv-redis-rs")

  list(APPEND environment
    "KV_REDIS_RS=${CMAKE_CURRENT_BINARY_DIR}/redis-rs/debug/kv-redis-rs"
    "KV_MAKO_SERVER=$<TARGET_FILE:mako_kv_server>"
    "KV_STALE_SERVER=$<TARGET_FILE:kv_stale_server>"
    "KV_LOSING_SERVER=$<TARGET_FILE:kv_losing_server>"
    "KV_FAST_CLOCK=$<TARGET_FILE:kv_fast_clock>"
    "KV_FAILING_SYNC=$<TARGET_FILE:failing_sync>"
    "KV_FUZZ_REPLAY=$<TARGET_FILE:kv_fuzz_replay>"
    "KV_CHECKER=${CMAKE_CURRENT_BINARY_DIR}/checker/release/kv-history-checker")
endif()

find_package(SQLite3 3.35 QUIET)
if(SQLite3_FOUND AND NOT MAKO_RAFT_LIBRARY_ONLY)
  set(example "${MAKO_RAFT_ROOT}/examples/sqlite")
  add_executable(sqlite_service "${example}/main.cc")
  # One commits after each log, and the other never reports its files.
  mako_raft_plant(unbatched.cc "${example}/main.cc" "return host$<SEMICOLON>"
    "host.apply = [apply = host.apply, end = host.end_batch](const mako_raft_committed_log& log) { \
       return std::get<0>(std::tuple{apply(log), (end(0, log.slot), 0)})$<SEMICOLON> }$<SEMICOLON> \
     host.end_batch = nullptr$<SEMICOLON> return host$<SEMICOLON>")
  mako_raft_plant(silent.cc "${example}/main.cc" "shard_.set_persisted(0, slot)" "std::ignore = slot")
  foreach(kind unbatched silent)
    add_executable(sqlite_${kind} ${kind}.cc)
    string(TOUPPER ${kind} name)
    list(APPEND environment "SQLITE_${name}=$<TARGET_FILE:sqlite_${kind}>")
  endforeach()
  add_executable(sqlite_tester sqlite_tester.cc)
  list(APPEND environment "SQLITE_TESTER=$<TARGET_FILE:sqlite_tester>")
  foreach(target sqlite_service sqlite_unbatched sqlite_silent sqlite_tester)
    target_include_directories(${target} PRIVATE "${example}")
    target_link_libraries(${target} PRIVATE MakoRaft::mako_raft SQLite::SQLite3 Threads::Threads)
    target_compile_features(${target} PRIVATE cxx_std_17)
    mako_raft_strict(${target})
  endforeach()
endif()

add_executable(waits_host "${MAKO_RAFT_ROOT}/tools/bench_waits/host.cc")
target_link_libraries(waits_host PRIVATE compiled_helper)
target_compile_features(waits_host PRIVATE cxx_std_17)
mako_raft_strict(waits_host)
list(APPEND environment "WAITS_HOST=$<TARGET_FILE:waits_host>")

function(mako_raft_kv_test server test_file case)
  if(lacks_pytest OR NOT TARGET ${server})
    add_test(NAME ${server}.${case} COMMAND sh -c "echo 'libevent, SQLite or pytest is missing' && exit 77")
  else()
    add_test(NAME ${server}.${case}
      COMMAND "${MAKO_RAFT_KV_PYTHON}" -m pytest -qs -rs --tb=short -p no:cacheprovider "${test_file}::test_${case}")
    list(APPEND environment "KV_SERVER=$<TARGET_FILE:${server}>")
  endif()
  set_tests_properties(${server}.${case} PROPERTIES ENVIRONMENT "${environment}" SKIP_RETURN_CODE 77 TIMEOUT 240)
endfunction()

file(GLOB test_files CONFIGURE_DEPENDS test_*.py)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${test_files})
foreach(test_file IN LISTS test_files)
  file(STRINGS "${test_file}" cases REGEX "^def test_")
  list(TRANSFORM cases REPLACE "^def test_([a-z0-9_]+).*" "\\1")
  foreach(case IN LISTS cases)
    if(test_file MATCHES "/test_sqlite[.]py$")
      mako_raft_kv_test(sqlite_service "${test_file}" ${case})
      continue()
    elseif(test_file MATCHES "/test_(cluster|mako_store)[.]py$")
      mako_raft_kv_test(mako_kv_server "${test_file}" ${case})
      set_tests_properties(mako_kv_server.${case} PROPERTIES TIMEOUT 600)
      continue()
    endif()
    mako_raft_kv_test(kv_server "${test_file}" ${case})
    if(test_file MATCHES "/test_(clients|clocks|commands|limits|replication)[.]py$" AND NOT case MATCHES "^the_fuzz_target_")
      mako_raft_kv_test(mako_kv_server "${test_file}" ${case})
    endif()
  endforeach()
endforeach()
set_tests_properties(kv_server.histories_are_linearizable_through_100_faults PROPERTIES TIMEOUT 900 COST 100)
set_tests_properties(kv_server.100_restores_keep_their_promise_after_faults PROPERTIES TIMEOUT 900 COST 95)
set_tests_properties(sqlite_service.an_import_of_300_mb_survives_100_faults PROPERTIES TIMEOUT 1200 COST 100)
foreach(disk each_disk a_shared_disk)
  set_tests_properties(kv_server.twenty_times_the_size_of_${disk}_is_written PROPERTIES TIMEOUT 600 COST 90)
endforeach()
set_tests_properties(kv_server.a_database_grows_to_a_third_of_its_disks_during_slow_saves PROPERTIES TIMEOUT 900 COST 90)
# Six replicas under load keep two processors busy.
set_tests_properties(mako_kv_server.multi_is_strictly_serializable_through_4_faults PROPERTIES PROCESSORS 2)
