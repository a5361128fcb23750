# Copies the headers from SOURCE to COPY, and plants bugs there that the history test must find.
# The environment variable PLANTED_BUG turns one on, so that one program serves for all.

file(REMOVE_RECURSE "${COPY}")
file(COPY "${SOURCE}/" DESTINATION "${COPY}")

# The original must occur exactly once. PLANTED in the replacement tells whether the bug is on.
function(plant bug header original replacement)
  set(path "${COPY}/mako_raft/database/${header}")
  file(READ "${path}" text)
  string(FIND "${text}" "${original}" first)
  string(FIND "${text}" "${original}" last REVERSE)
  if(first EQUAL -1 OR NOT first EQUAL last)
    message(FATAL_ERROR "${header} must contain \"${original}\" once; update the bug ${bug}")
  endif()
  set(variable [[std::getenv("PLANTED_BUG")]])
  set(is_on "(${variable} != nullptr && ${variable} == std::string(\"${bug}\"))")
  string(REPLACE PLANTED "${is_on}" replacement "${replacement}")
  string(REPLACE "${original}" "${replacement}" text "${text}")
  file(WRITE "${path}" "#include <cstdlib>\n${text}")
endfunction()

plant(abort_in_load host.h
  "void load(SnapshotReader& reader) {"
  "void load(SnapshotReader& reader) { if PLANTED std::abort();")
plant(no_hold shards/helper.h
  "hold.emplace(epoch_);"
  "{ if (!PLANTED) hold.emplace(epoch_); }")
plant(no_call_failed shards/helper.h
  "epoch_.cluster().call_failed(connection_epoch_);"
  "if (!PLANTED) epoch_.cluster().call_failed(connection_epoch_);")
