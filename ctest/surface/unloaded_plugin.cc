// A plugin that replicates is loaded, runs, and is unloaded, several times; once without a
// shutdown. The library stays, and calls nothing of it any more.

#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include <string>

#define CHECK(condition)                                              \
  do {                                                                \
    if (!(condition)) {                                               \
      fprintf(stderr, "%s:%d: %s\n", __FILE__, __LINE__, #condition); \
      _exit(1);                                                       \
    }                                                                 \
  } while (0)

int main(int argc, char **argv) {
  CHECK(argc == 2);
  char directory[] = "/tmp/mako-raft-plugin-XXXXXX";
  CHECK(mkdtemp(directory) != nullptr);
  std::string path = std::string(directory) + "/one.yml";
  FILE *file = fopen(path.c_str(), "w");
  CHECK(file != nullptr);
  fprintf(file,
          "site:\n  server:\n    - [\"s0:21900\"]\nprocess:\n  s0: localhost\nhost:\n  localhost: "
          "127.%d.%d.9\n",
          16 + (getpid() >> 8) % 200, getpid() & 255);
  CHECK(fclose(file) == 0);
  for (const bool shuts_down : {true, false, true}) {
    void *plugin = dlopen(argv[1], RTLD_NOW | RTLD_LOCAL);
    CHECK(plugin != nullptr);
    const auto runs = reinterpret_cast<bool (*)(char *, bool)>(dlsym(plugin, "plugin_runs"));
    CHECK(runs != nullptr && runs(&path[0], shuts_down));
    CHECK(dlclose(plugin) == 0);
    CHECK(dlopen(argv[1], RTLD_NOW | RTLD_NOLOAD) == nullptr);
    // Other memory comes to lie where the plugin was.
    for (int piece = 0; piece < 64; ++piece)
      CHECK(mmap(nullptr, 1 << 16, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) != MAP_FAILED);
  }
  CHECK(remove(path.c_str()) == 0 && rmdir(directory) == 0);
  puts("passed");
  return 0;
}
