// Mako versions of late 2026 read janus::Config::GetConfig() after setup. Mako defines the class,
// but only the helper that this library replaces created its instance. So setup creates it too, if
// the program contains the class. Only raft_main_helper.cc includes this header.
#ifndef MAKO_RAFT_REPLICATION_CONFIG_H
#define MAKO_RAFT_REPLICATION_CONFIG_H

#include <cstdio>
#include <cstring>
#include <exception>
#include <string>
#include <vector>

#include "boundary.h"

// Declared by their mangled names, because declaring the class here would conflict with Mako's
// definition. The symbols are weak, so they are null if the program does not contain the class.
extern "C" {
int mako_raft_janus_create(int argc, char** argv) __asm__("_ZN5janus6Config12CreateConfigEiPPc")
    __attribute__((weak));
void mako_raft_janus_destroy() __asm__("_ZN5janus6Config13DestroyConfigEv") __attribute__((weak));
}

namespace {

bool has_created_config = false;

// Returns the arguments without this library's own options, which janus::Config would reject.
std::vector<char*> arguments_for_config(int argc, char** argv) {
  std::vector<char*> known;
  for (int i = 0; i < argc && argv[i] != nullptr; ++i) {
    if (std::strncmp(argv[i], "-r", 2) == 0) {
      i += argv[i][2] == '\0' ? 1 : 0;
    } else if (std::strncmp(argv[i], "--", 2) == 0) {
      // The option's value may be a separate argument.
      i += std::strchr(argv[i], '=') == nullptr ? 1 : 0;
    } else {
      known.push_back(argv[i]);
    }
  }
  return known;
}

void config_failed(const char* why) {
  char line[1024];
  std::snprintf(line, sizeof line,
                "setup: janus::Config::CreateConfig %s, so GetConfig has no object", why);
  mako_raft_log(kError, line);
}

void create_config(int argc, char** argv) {
  if (mako_raft_janus_create == nullptr) return;
  std::vector<char*> known = arguments_for_config(argc, argv);
  const int count = static_cast<int>(known.size());
  known.push_back(nullptr);
  try {
    const int result = mako_raft_janus_create(count, known.data());
    has_created_config = result == 0;
    // -1 means that the program has already created the instance.
    if (result != 0 && result != -1) {
      config_failed(("returned " + std::to_string(result)).c_str());
    }
  } catch (const std::exception& error) {
    config_failed((std::string("threw an exception: ") + error.what()).c_str());
  }
}

// Destroys the instance that create_config made, so that the next setup can create a new one.
void destroy_config() {
  if (has_created_config && mako_raft_janus_destroy != nullptr) mako_raft_janus_destroy();
  has_created_config = false;
}

}  // namespace

#endif  // MAKO_RAFT_REPLICATION_CONFIG_H
