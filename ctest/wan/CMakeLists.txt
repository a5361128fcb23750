# An emulated wide-area network.
#
#   link_emulator.cc  delays, rate-limits and drops packets between network namespaces
#   network.sh        shell functions that create three hosts on it

add_executable(link_emulator link_emulator.cc)
mako_raft_strict(link_emulator)
