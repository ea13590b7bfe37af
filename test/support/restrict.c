/*
 * Runs a program under one of the restrictions that a systemd unit can impose:
 *
 *   restrict unix PROGRAM...         RestrictAddressFamilies without AF_UNIX
 *   restrict execute PROGRAM...      MemoryDenyWriteExecute
 *   restrict kill PROGRAM...         SystemCallFilter=~CALL, where CALL is defined at compile time
 *   restrict deny PROGRAM...         the same with SystemCallErrorNumber=EPERM
 */
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Applies `action` to the call if the bits of an argument that are in `mask` equal `value`. */
static int filter(unsigned call, unsigned argument, unsigned mask, unsigned value, unsigned action) {
  struct sock_filter code[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 4),
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args) + 8 * argument),
      BPF_STMT(BPF_ALU | BPF_AND | BPF_K, mask),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, value, 0, 1),
      BPF_STMT(BPF_RET | BPF_K, action),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
  };
  struct sock_fprog program = {sizeof code / sizeof *code, code};
  return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program);
}

static int apply(const char *name) {
  const unsigned deny = SECCOMP_RET_ERRNO | EPERM;
  if (!strcmp(name, "unix")) return filter(SYS_socket, 0, ~0u, AF_UNIX, SECCOMP_RET_ERRNO | EAFNOSUPPORT);
  if (!strcmp(name, "execute"))
    return filter(SYS_mprotect, 2, PROT_EXEC, PROT_EXEC, deny) || filter(SYS_pkey_mprotect, 2, PROT_EXEC, PROT_EXEC, deny);
  return filter(CALL, 0, 0, 0, strcmp(name, "kill") ? deny : SECCOMP_RET_KILL_PROCESS);
}

int main(int count, char **arguments) {
  if (count > 2 && !apply(arguments[1])) execvp(arguments[2], arguments + 2);
  perror("restrict");
  return 125;
}
