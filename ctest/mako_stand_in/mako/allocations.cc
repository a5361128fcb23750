// The linker sends the program's own calls of malloc and free here. Those are for rows, versions
// and copies of keys; operator new and the library are not affected.
#include <malloc.h>

#include <cstring>

#include "probes.h"

// NOLINTBEGIN(bugprone-reserved-identifier): the linker's option --wrap prescribes these names.
extern "C" {

void* __real_malloc(size_t size);
void __real_free(void* block);

void* __wrap_malloc(size_t size) {
  ++stand_in::live_blocks;
  return __real_malloc(size);
}

void __wrap_free(void* block) {
  if (block == nullptr) return;
  --stand_in::live_blocks;
  std::memset(block, stand_in::kPoison, malloc_usable_size(block));
  __real_free(block);
}
}
// NOLINTEND(bugprone-reserved-identifier)
