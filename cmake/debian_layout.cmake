# Run by cpack between installing and packing: adapts the installed files to Debian policy.
cmake_policy(VERSION 3.18)

if(NOT CPACK_GENERATOR STREQUAL "DEB")
  return()
endif()

# CMake's own gzip writer stores a timestamp, which would make the package irreproducible.
function(mako_raft_compress file)
  execute_process(COMMAND gzip -9 --no-name "${file}" RESULT_VARIABLE failed)
  if(failed)
    message(FATAL_ERROR "mako-raft: gzip failed on ${file}: ${failed}")
  endif()
endfunction()

# If CPack calls dpkg-shlibdeps itself, it also adds maintainer scripts that run ldconfig, which is the trigger's job.
function(mako_raft_find_dependencies)
  file(GLOB_RECURSE binaries "${CPACK_TEMPORARY_DIRECTORY}/*")
  list(FILTER binaries INCLUDE REGEX "/(s?bin/mako-raft|libmako_raft\\.so\\.[0-9]+)$")
  # dpkg-shlibdeps insists on this file.
  file(WRITE "${CPACK_TOPLEVEL_DIRECTORY}/debian/control" "")
  execute_process(COMMAND dpkg-shlibdeps -O ${binaries} WORKING_DIRECTORY "${CPACK_TOPLEVEL_DIRECTORY}"
    OUTPUT_VARIABLE output ERROR_VARIABLE errors RESULT_VARIABLE failed)
  if(failed OR NOT output MATCHES "shlibs:Depends=([^\n]+)")
    message(FATAL_ERROR "mako-raft: dpkg-shlibdeps failed (${failed}): ${errors}")
  endif()
  set(CPACK_DEBIAN_PACKAGE_DEPENDS "${CMAKE_MATCH_1}" PARENT_SCOPE)
  set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS OFF PARENT_SCOPE)
endfunction()

function(mako_raft_debian_layout)
  file(GLOB_RECURSE files "${CPACK_TEMPORARY_DIRECTORY}/*")
  foreach(file IN LISTS files)
    get_filename_component(folder "${file}" DIRECTORY)
    if(file MATCHES "/man1/[^/]*\\.1$")
      mako_raft_compress("${file}")
    elseif(file MATCHES "/zsh/site-functions/_mako-raft$")
      # Debian's zsh searches site-functions only below /usr/local.
      get_filename_component(zsh "${folder}" DIRECTORY)
      file(RENAME "${folder}" "${zsh}/vendor-completions")
    elseif(file MATCHES "/doc/mako-raft/copyright$")
      file(APPEND "${file}"
        "\nOn Debian systems, the Apache License 2.0 is in\n/usr/share/common-licenses/Apache-2.0.\n")
      string(TIMESTAMP date "%a, %d %b %Y %H:%M:%S +0000" UTC)
      file(WRITE "${folder}/changelog"
        "mako-raft (${CPACK_PACKAGE_VERSION}) unstable; urgency=medium\n\n"
        "  * Package mako-raft ${CPACK_PACKAGE_VERSION}.\n\n"
        " -- ${CPACK_PACKAGE_CONTACT}  ${date}\n")
      mako_raft_compress("${folder}/changelog")
    endif()
  endforeach()
  # Otherwise the builder's umask would decide who can read the directories.
  execute_process(COMMAND chmod -R u=rwX,go=rX "${CPACK_TEMPORARY_DIRECTORY}" RESULT_VARIABLE failed)
  if(failed)
    message(FATAL_ERROR "mako-raft: chmod failed on ${CPACK_TEMPORARY_DIRECTORY}: ${failed}")
  endif()
endfunction()

mako_raft_debian_layout()
if(CPACK_DEBIAN_PACKAGE_SHLIBDEPS)
  mako_raft_find_dependencies()
endif()
