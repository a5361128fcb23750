# Copies SOURCE to COPY with a planted fault: NEW replaces the text OLD, which must occur once.

file(READ "${SOURCE}" text)
string(FIND "${text}" "${OLD}" first)
string(FIND "${text}" "${OLD}" last REVERSE)
if(first EQUAL -1 OR NOT first EQUAL last)
  message(FATAL_ERROR "${SOURCE} must contain \"${OLD}\" once; update the planted fault")
endif()
string(REPLACE "${OLD}" "${NEW}" text "${text}")
file(WRITE "${COPY}" "${text}")
