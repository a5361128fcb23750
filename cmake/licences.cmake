# cmake -D CARGO=.. -D ROOT=.. -D TLS=ON|OFF -D TO=FOLDER -P licences.cmake
#
# Writes the licence notices for everything that is linked into the library and the command:
#
#   copyright                    our licence and a list of the crates, under the name that Debian requires
#   third-party-licences.txt     the crates' own licence files
#   rust-standard-library.html   the toolchain's notices, if it has them
cmake_minimum_required(VERSION 3.18)

function(run_cargo variable)
  execute_process(COMMAND "${CARGO}" ${ARGN} WORKING_DIRECTORY "${ROOT}" OUTPUT_VARIABLE output RESULT_VARIABLE failed)
  if(failed)
    message(FATAL_ERROR "mako-raft: cannot collect the licences: \"${CARGO} ${ARGV1}\" failed (${failed})")
  endif()
  set(${variable} "${output}" PARENT_SCOPE)
endfunction()

# Sets the variable to a sorted list of "NAME vVERSION". cargo metadata cannot tell which optional dependencies a
# build uses; cargo tree can. It gets the whole workspace, as the build does, so that the features are the same.
function(linked_crates variable)
  run_cargo(trees tree --workspace ${options} --edges normal,no-proc-macro --no-dedupe --prefix none --color never)
  string(REPLACE "\n\n" ";" trees "${trees}")
  list(FILTER trees INCLUDE REGEX "^mako-raft-(library|tool) ")
  list(LENGTH trees count)
  if(NOT count EQUAL 2)
    message(FATAL_ERROR "mako-raft: cargo tree does not show both mako-raft-library and mako-raft-tool")
  endif()
  string(REGEX MATCHALL "[^\n;]+" crates "${trees}")
  list(FILTER crates EXCLUDE REGEX "^mako-raft[- ]")
  list(TRANSFORM crates REPLACE " \\(.*" "")
  list(REMOVE_DUPLICATES crates)
  list(SORT crates)
  set(${variable} "${crates}" PARENT_SCOPE)
endfunction()

# Sets licence, authors and folder from the metadata. Searches the text, because string(JSON) needs CMake 3.19.
function(describe_crate name version)
  string(FIND "${metadata}" "{\"name\":\"${name}\",\"version\":\"${version}\"," start)
  if(start EQUAL -1)
    message(FATAL_ERROR "mako-raft: cargo metadata does not list ${name} ${version}. To cross-compile, set CARGO_BUILD_TARGET.")
  endif()
  string(SUBSTRING "${metadata}" ${start} -1 package)
  string(REGEX MATCH "\"license\":(null|\"([^\"]*)\")" match "${package}")
  set(licence "${CMAKE_MATCH_2}" PARENT_SCOPE)
  string(REGEX MATCH "\"authors\":\\[([^]]*)\\]" match "${package}")
  string(REPLACE "\",\"" ", " authors "${CMAKE_MATCH_1}")
  string(REPLACE "\"" "" authors "${authors}")
  set(authors "${authors}" PARENT_SCOPE)
  string(REGEX MATCH "\"manifest_path\":\"([^\"]*)/Cargo\\.toml\"" match "${package}")
  set(folder "${CMAKE_MATCH_1}" PARENT_SCOPE)
endfunction()

# Appends a licence file, or a reference to an identical one: dozens of crates have the same Apache licence.
function(append_licence crate folder file)
  file(READ "${folder}/${file}" text)
  string(SHA256 hash "${text}")
  get_property(first GLOBAL PROPERTY "licence_${hash}")
  if(first)
    set(text "The same text as ${first}, above.\n")
  else()
    set_property(GLOBAL PROPERTY "licence_${hash}" "${file} of ${crate}")
  endif()
  file(APPEND "${notices}" "\n--- ${file}\n\n${text}")
endfunction()

# Bundled C and assembly code, as in ring, names its copyright holders in each source file instead of the licence file.
function(append_bundled_copyrights folder files)
  list(FILTER files INCLUDE REGEX "\\.(c|h|S|pl)$")
  set(holders "")
  foreach(file IN LISTS files)
    file(STRINGS "${folder}/${file}" lines REGEX "^[ \t/*#]*Copyright " ENCODING UTF-8)
    list(APPEND holders ${lines})
  endforeach()
  if(holders)
    list(TRANSFORM holders REPLACE "^[ \t/*#]+" "")
    list(REMOVE_DUPLICATES holders)
    list(SORT holders)
    list(JOIN holders "\n" holders)
    file(APPEND "${notices}" "\n--- Copyright notices in the bundled C and assembly code\n\n${holders}\n")
  endif()
endfunction()

set(options --locked)
if(NOT TLS)
  list(APPEND options --no-default-features)
endif()
# Without a platform, cargo metadata would download the crates for all of them.
set(platform "$ENV{CARGO_BUILD_TARGET}")
if(NOT platform)
  run_cargo(about -vV)
  string(REGEX MATCH "host: ([^\n]*)" match "${about}")
  set(platform "${CMAKE_MATCH_1}")
endif()
run_cargo(metadata metadata --format-version 1 ${options} --filter-platform "${platform}")
linked_crates(crates)

file(REMOVE_RECURSE "${TO}")
set(notices "${TO}/third-party-licences.txt")
file(WRITE "${notices}"
  "Licences of the crates that are linked into libmako_raft and mako-raft.\n"
  "The bundled Zstandard library offers a choice of BSD and GPLv2. It is used\n"
  "under its BSD licence.\n")
string(REPEAT "=" 78 rule)
set(summary "")
foreach(crate IN LISTS crates)
  string(REGEX MATCH "^([^ ]+) v(.*)$" match "${crate}")
  describe_crate("${CMAKE_MATCH_1}" "${CMAKE_MATCH_2}")
  if(NOT licence)
    set(licence "see its licence file")
  endif()
  string(APPEND summary "  ${crate}: ${licence}\n")
  file(APPEND "${notices}" "\n${rule}\nCrate: ${crate}\nLicence: ${licence}\n")
  if(authors)
    file(APPEND "${notices}" "Authors: ${authors}\n")
  endif()

  # Subfolders count too: that is where bundled code has its licences.
  file(GLOB_RECURSE files RELATIVE "${folder}" "${folder}/*")
  set(found OFF)
  foreach(file IN LISTS files)
    string(TOLOWER "${file}" name)
    if(name MATCHES "(^|/)((un)?licen[cs]e|copying|copyright|notice)" AND NOT name MATCHES "\\.rs$")
      append_licence("${crate}" "${folder}" "${file}")
      set(found ON)
    endif()
  endforeach()
  if(NOT found)
    # Unlike MIT and BSD, the Apache licence has one text for all works.
    if(NOT licence MATCHES "Apache-2\\.0" OR licence MATCHES " AND ")
      message(FATAL_ERROR "mako-raft: ${crate} (${licence}) has no licence file in ${folder}, so its notice cannot be distributed")
    endif()
    file(APPEND "${notices}"
      "\nThis crate has no licence file. It is used under the Apache License 2.0,\nwhose text is in this file.\n")
  endif()
  append_bundled_copyrights("${folder}" "${files}")
endforeach()

# The rustc that cargo calls: $RUSTC, or else the one beside it or on the PATH.
get_filename_component(cargo_folder "${CARGO}" DIRECTORY)
find_program(rustc NAMES $ENV{RUSTC} rustc HINTS "${cargo_folder}")
execute_process(COMMAND "${rustc}" --print sysroot WORKING_DIRECTORY "${ROOT}"
  OUTPUT_VARIABLE sysroot OUTPUT_STRIP_TRAILING_WHITESPACE)
set(standard_library "They also contain the Rust standard library (MIT OR Apache-2.0), which is\ncopyright The Rust Project Developers.")
if(EXISTS "${sysroot}/share/doc/rust/COPYRIGHT-library.html")
  configure_file("${sysroot}/share/doc/rust/COPYRIGHT-library.html" "${TO}/rust-standard-library.html" COPYONLY)
  string(APPEND standard_library " See rust-standard-library.html.")
else()
  message(WARNING "mako-raft: this Rust toolchain has no COPYRIGHT-library.html, so the standard library's notices are not installed")
endif()

# Written last, because the build takes this file as the sign of success.
file(READ "${ROOT}/LICENSE" own)
file(WRITE "${TO}/copyright" "${own}\n"
  "The library and the command contain the following crates. Their copyright\n"
  "notices and licence texts are in third-party-licences.txt.\n\n${summary}\n${standard_library}\n")
