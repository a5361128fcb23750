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
  "void load(Reader& reader) {"
  "void load(Reader& reader) { if PLANTED std::abort();")
plant(no_hold shards/helper.h
  "hold.emplace(epoch_);"
  "{ if (!PLANTED) hold.emplace(epoch_); }")
plant(no_call_failed shards/helper.h
  "epoch_.cluster().call_failed(connection_epoch_);"
  "if (!PLANTED) epoch_.cluster().call_failed(connection_epoch_);")

# The pins and hooks of views, each of which a test in view_parts.cc needs.
plant(no_version_pin retired_versions.h
  "oldest.replaced_at <= pin.timestamp"
  "PLANTED || oldest.replaced_at <= pin.timestamp")
plant(no_purger_pin purger.h
  "Pin pin = views_.pin();"
  "Pin pin = PLANTED ? Pin() : views_.pin();")
plant(purge_above_pin purger.h
  "std::min(floor, pin.timestamp)"
  "PLANTED ? floor : std::min(floor, pin.timestamp)")
plant(no_announcement host.h
  "views_.announce(std::min("
  "if (!PLANTED) views_.announce(std::min(")
plant(no_announcement_of_a_load host.h
  "views_.announce(newest);"
  "if (!PLANTED) views_.announce(newest);")
plant(no_announcement_of_an_undo host.h
  "views_.announce(cut);"
  "if (!PLANTED) views_.announce(cut);")
plant(no_images replay.h
  "views_.note_write(old, row);"
  "if (!PLANTED) views_.note_write(old, row);")
plant(no_late_writes old_rows.h
  "add_image(row, write);"
  "if (!PLANTED) add_image(row, write);")
plant(no_new_views_in_a_batch views.h
  "if (changes_ != views_.changes_) refresh();"
  "if (PLANTED ? changes_ == 0 : changes_ != views_.changes_) { refresh(); } if (PLANTED) changes_ = 1;")
plant(no_end_at_a_load host.h
  "views_.end_all("
  "if (!PLANTED) views_.end_all(")
plant(no_check_of_freed_chains old_rows.h
  "version.timestamp() <= freed_"
  "(!PLANTED && version.timestamp() <= freed_)")
plant(no_limit_of_images replay.h
  "views_.finish();"
  "if (!PLANTED) views_.finish();")
plant(no_limit_of_versions host.h
  "views_.charge(pin, stable);"
  "if (!PLANTED) views_.charge(pin, stable);")
plant(no_limit_of_deleted_rows purger.h
  "views_.charge(pin, floor);"
  "if (!PLANTED) views_.charge(pin, floor);")
