# cmake --install: the library, headers, the C++ source, the command, the manual, examples, licences, and what
# find_package(MakoRaft) and pkg-config read. Only when this is the top project.

include(GNUInstallDirs)
include(CMakePackageConfigHelpers)

function(mako_raft_read_manifest key variable)
  file(STRINGS "${MAKO_RAFT_ROOT}/Cargo.toml" line REGEX "^${key} = " LIMIT_COUNT 1)
  string(REGEX REPLACE "^${key} = \"(.*)\"$" "\\1" value "${line}")
  set(${variable} "${value}" PARENT_SCOPE)
endfunction()
mako_raft_read_manifest(version MAKO_RAFT_VERSION)
mako_raft_read_manifest(description MAKO_RAFT_DESCRIPTION)

set(MAKO_RAFT_PACKAGE_DIR "${CMAKE_INSTALL_LIBDIR}/cmake/MakoRaft")
install(FILES "${MAKO_RAFT_ROOT}/include/mako_raft.h" "${MAKO_RAFT_ROOT}/include/mako_raft_shard.h"
  DESTINATION "${CMAKE_INSTALL_INCLUDEDIR}")
install(DIRECTORY "${MAKO_RAFT_ROOT}/include/mako_raft" DESTINATION "${CMAKE_INSTALL_INCLUDEDIR}")
install(FILES "${MAKO_RAFT_LIBRARY}" DESTINATION "${CMAKE_INSTALL_LIBDIR}")
install(FILES "${MAKO_RAFT_LIBRARY_DIR}/libmako_raft.so" DESTINATION "${CMAKE_INSTALL_LIBDIR}")
install(PROGRAMS "${MAKO_RAFT_COMMAND}" DESTINATION "${CMAKE_INSTALL_BINDIR}")
if(MAKO_RAFT_COMMAND_FILES)
  install(FILES "${MAKO_RAFT_COMMAND_FILES}/mako-raft.1" DESTINATION "${CMAKE_INSTALL_MANDIR}/man1")
  install(FILES "${MAKO_RAFT_COMMAND_FILES}/mako-raft.bash"
    DESTINATION "${CMAKE_INSTALL_DATADIR}/bash-completion/completions" RENAME mako-raft)
  install(FILES "${MAKO_RAFT_COMMAND_FILES}/_mako-raft" DESTINATION "${CMAKE_INSTALL_DATADIR}/zsh/site-functions")
  install(FILES "${MAKO_RAFT_COMMAND_FILES}/mako-raft.fish" DESTINATION "${CMAKE_INSTALL_DATADIR}/fish/vendor_completions.d")
endif()

set(mako_raft_data_dir "${CMAKE_INSTALL_DATADIR}/mako-raft")
set(mako_raft_doc_dir "${CMAKE_INSTALL_DATADIR}/doc/mako-raft")
set(mako_raft_staging "${CMAKE_CURRENT_BINARY_DIR}/install_files")
file(MAKE_DIRECTORY "${mako_raft_staging}")

install(DIRECTORY "${MAKO_RAFT_ROOT}/examples" "${MAKO_RAFT_ROOT}/configs" DESTINATION "${mako_raft_data_dir}"
  PATTERN "*.deb" EXCLUDE)
install(DIRECTORY "${MAKO_RAFT_ROOT}/tools/grafana" "${MAKO_RAFT_ROOT}/tools/prometheus"
  DESTINATION "${mako_raft_data_dir}/tools")
install(FILES "${MAKO_RAFT_ROOT}/README.md" "${MAKO_RAFT_ROOT}/CHANGELOG.md" "${MAKO_RAFT_ROOT}/CONTRIBUTING.md"
  DESTINATION "${mako_raft_doc_dir}")
install(DIRECTORY "${MAKO_RAFT_ROOT}/docs" DESTINATION "${mako_raft_doc_dir}")
# With these, the manual's relative links and paths work as they do in the source tree.
foreach(folder configs examples tools)
  file(CREATE_LINK "../../mako-raft/${folder}" "${mako_raft_staging}/${folder}" SYMBOLIC)
  install(FILES "${mako_raft_staging}/${folder}" DESTINATION "${mako_raft_doc_dir}")
endforeach()
file(CREATE_LINK copyright "${mako_raft_staging}/LICENSE" SYMBOLIC)
install(FILES "${mako_raft_staging}/LICENSE" DESTINATION "${mako_raft_doc_dir}")

# Collected by the build, because the installation may run as a user who has no cargo.
set(mako_raft_licences "${CMAKE_CURRENT_BINARY_DIR}/licences")
add_custom_command(OUTPUT "${mako_raft_licences}/copyright"
  COMMAND "${CMAKE_COMMAND}" -D "CARGO=${MAKO_RAFT_CARGO}" -D "ROOT=${MAKO_RAFT_ROOT}" -D "TLS=${MAKO_RAFT_TLS}"
          -D "TO=${mako_raft_licences}" -P "${MAKO_RAFT_ROOT}/cmake/licences.cmake"
  DEPENDS "${MAKO_RAFT_LIBRARY}" "${MAKO_RAFT_COMMAND}" "${MAKO_RAFT_ROOT}/LICENSE" "${MAKO_RAFT_ROOT}/cmake/licences.cmake"
  VERBATIM
  COMMENT "mako-raft: collecting third-party licences")
add_custom_target(mako_raft_licences ALL DEPENDS "${mako_raft_licences}/copyright")
add_dependencies(mako_raft_licences mako_raft_cargo)
install(DIRECTORY "${mako_raft_licences}/" DESTINATION "${mako_raft_doc_dir}")

# The SONAME's number is the major version: within it nothing is taken away.
write_basic_package_version_file("${CMAKE_CURRENT_BINARY_DIR}/MakoRaftConfigVersion.cmake"
  VERSION "${MAKO_RAFT_VERSION}" COMPATIBILITY SameMajorVersion)
install(FILES "${CMAKE_CURRENT_BINARY_DIR}/MakoRaftConfigVersion.cmake" "${MAKO_RAFT_ROOT}/cmake/define_targets.cmake"
  "${MAKO_RAFT_ROOT}/cmake/mako.cmake" DESTINATION "${MAKO_RAFT_PACKAGE_DIR}")

configure_file("${MAKO_RAFT_ROOT}/cmake/finish_install.cmake.in" "${mako_raft_staging}/finish_install.cmake" @ONLY)
install(SCRIPT "${mako_raft_staging}/finish_install.cmake")
