/* Before glibc 2.34, res_query is only a macro for this function in libresolv. Rust needs it as a symbol. */
int __res_query(const char *name, int class, int type, unsigned char *response, int size);

__attribute__((visibility("hidden")))
int res_query(const char *name, int class, int type, unsigned char *response, int size) {
  return __res_query(name, class, type, response, size);
}
