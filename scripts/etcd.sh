# Shell code that runs before the server starts. scripts/setup.mjs embeds it in dist/bin/etcd, inside a JavaScript
# comment. $node is the Node.js executable, and the other variables come from scripts/node-settings.conf. In a release,
# native/launcher does the same.

limit=$(ulimit -v 2>/dev/null) || limit=unlimited
if [ "${limit:-unlimited}" != unlimited ] && [ "$limit" -lt "$address_space_kib" ]; then
  echo "etcd: cannot allocate memory: the address space is limited to $limit KiB, which is too little for Node.js. Lift the limit (ulimit -v unlimited; LimitAS=infinity in a systemd unit)" >&2
  exit 1
fi

# Succeeds in a systemd unit, and under a system call filter.
is_sandboxed() {
  [ -z "${INVOCATION_ID-}" ] || return 0
  while read -r field mode; do
    [ "$field$mode" != Seccomp:2 ] || return 0
  done </proc/self/status
  return 1
} 2>/dev/null

# Prints the exit status of Node.js for an empty script.
try_node() {
  ulimit -c 0
  "$node" "$@" -e 0 >&2
  echo $?
} 2>/dev/null

# A sandbox can crash Node.js before any of our code runs, without a useful message. Status 159 means SIGSYS.
if is_sandboxed; then
  status=$(try_node)
  if [ "$status" = 159 ]; then
    echo "etcd: the host forbids system calls that Node.js needs. Allow them (SystemCallFilter=@system-service @pkey in a systemd unit, or the container's seccomp profile)" >&2
    exit 1
  elif [ "$status" != 0 ] && [ "$(try_node --jitless)" = 0 ]; then
    echo "etcd: the host forbids executable memory, which Node.js needs. Allow it (MemoryDenyWriteExecute=no in a systemd unit, or execmem in the SELinux policy)" >&2
    exit 1
  elif [ "$status" != 0 ]; then
    case $(ulimit -c 0 && "$node" -e 0 2>&1) in *uv_thread_create*)
      echo "etcd: the host does not let Node.js start a thread. Allow clone3 in the container's seccomp profile, which Docker does from 20.10.10 on, or raise TasksMax" >&2
      exit 1
      ;;
    esac
  fi
fi

# Node.js resets ignored signals at startup, so src/bin/process.ts ignores them again. NOHUP tells it whether SIGHUP
# was ignored, as under nohup. In that case the shell cannot trap SIGHUP, and the variable stays set.
trap '' USR1 USR2
export NOHUP=1
trap 'unset NOHUP' HUP
kill -HUP $$
trap - HUP

case ${1-} in
  gateway | grpc-proxy) exec "$node" $node_flags "$0" "$@" ;;
esac
exec "$node" $member_flags $node_flags "$0" "$@"
