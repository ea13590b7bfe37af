/* A library to preload. It tells the lmdb addon that memory pages have 16 KiB, as they do on some ARM hosts. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>
#include <unistd.h>

/* A release loads its addons from memory files, so there every addon is told. */
static int is_lmdb(const char *path) { return strstr(path, "/lmdb.") || strstr(path, "/fd/"); }

long sysconf(int name) {
  Dl_info caller;
  if (name == _SC_PAGESIZE && dladdr(__builtin_return_address(0), &caller) && is_lmdb(caller.dli_fname)) return 16384;
  return ((long (*)(int))dlsym(RTLD_NEXT, "sysconf"))(name);
}
