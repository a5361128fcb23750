# cpack, or the target `package`: a .deb and a .tar.gz of what cmake --install installs.

set(CPACK_GENERATOR DEB TGZ)
set(CPACK_PACKAGE_NAME mako-raft)
set(CPACK_PACKAGE_VERSION "${MAKO_RAFT_VERSION}")
set(CPACK_PACKAGE_VENDOR "the mako-raft authors")
# Debian requires an address. The project has none, so the default is in a domain that is reserved as invalid.
set(MAKO_RAFT_MAINTAINER "The mako-raft authors <maintainer@mako-raft.invalid>" CACHE STRING
  "The maintainer of the Debian package, as NAME <ADDRESS>")
set(CPACK_PACKAGE_CONTACT "${MAKO_RAFT_MAINTAINER}")
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "Raft replication for the in-memory database Mako")
set(CPACK_PACKAGE_DESCRIPTION
"mako-raft replicates ordered log streams, one per partition, over Raft. It
offers a C ABI and the C++ functions that Mako calls.

This package contains the shared library, its headers, the operator's
command, the manual and examples.")
set(CPACK_PACKAGE_FILE_NAME "mako-raft-${MAKO_RAFT_VERSION}-${CMAKE_SYSTEM_NAME}-${CMAKE_SYSTEM_PROCESSOR}")
set(CPACK_RESOURCE_FILE_LICENSE "${MAKO_RAFT_ROOT}/LICENSE")
set(CPACK_STRIP_FILES ON)
set(CPACK_VERBATIM_VARIABLES ON)
# Without DESTDIR, the archive generator would install files with an absolute destination on the build machine.
foreach(directory BINDIR LIBDIR INCLUDEDIR DATADIR MANDIR)
  if(IS_ABSOLUTE "${CMAKE_INSTALL_${directory}}")
    set(CPACK_SET_DESTDIR ON)
  endif()
endforeach()

set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SECTION database)
# What Debian policy asks of a package with a shared library.
string(REGEX REPLACE "\\.so\\." " " mako_raft_shlib "${MAKO_RAFT_SONAME}")
file(WRITE "${CMAKE_CURRENT_BINARY_DIR}/debian/shlibs" "${mako_raft_shlib} mako-raft (>= ${MAKO_RAFT_VERSION})\n")
file(WRITE "${CMAKE_CURRENT_BINARY_DIR}/debian/triggers" "activate-noawait ldconfig\n")
set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA
  "${CMAKE_CURRENT_BINARY_DIR}/debian/shlibs" "${CMAKE_CURRENT_BINARY_DIR}/debian/triggers")
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
# CMake 3.18 ignores this. Its package works, but does not follow Debian policy.
set(CPACK_PRE_BUILD_SCRIPTS "${MAKO_RAFT_ROOT}/cmake/debian_layout.cmake")
# The C library's version is that of the machine that builds: dpkg-shlibdeps knows it.
find_program(MAKO_RAFT_SHLIBDEPS dpkg-shlibdeps)
mark_as_advanced(MAKO_RAFT_SHLIBDEPS)
if(MAKO_RAFT_SHLIBDEPS)
  set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
else()
  set(CPACK_DEBIAN_PACKAGE_DEPENDS "libc6, libgcc-s1")
endif()

include(CPack)
