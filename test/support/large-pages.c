/* A library to preload. It tells the lmdb addon that memory pages have 16 KiB, as they do on some ARM hosts. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>
#include <unistd.h>

long sysconf(int name) {
  Dl_info caller;
  if (name == _SC_PAGESIZE && dladdr(__builtin_return_address(0), &caller) && strstr(caller.dli_fname, "/lmdb."))
    return 16384;
  return ((long (*)(int))dlsym(RTLD_NEXT, "sysconf"))(name);
}
