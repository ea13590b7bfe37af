# Shell code that runs before the server starts. scripts/setup.mjs embeds it in dist/bin/etcd, inside a JavaScript
# comment. $node is the Node.js executable, and $debugger is an option that makes its inspector unreachable.

# Below this limit V8 aborts before any of our code runs, and reports only that it cannot reserve its code range.
limit=$(ulimit -v 2>/dev/null) || limit=unlimited
if [ "${limit:-unlimited}" != unlimited ] && [ "$limit" -lt 2400000 ]; then
  echo "etcd: cannot allocate memory: the address space is limited to $limit KiB, which is too little for Node.js. Lift the limit (ulimit -v unlimited; LimitAS=infinity in a systemd unit)" >&2
  exit 1
fi

# Use two malloc arenas instead of eight per core. Memory freed in one arena cannot be reused by the others.
export MALLOC_ARENA_MAX="${MALLOC_ARENA_MAX-2}"
# By default, recent versions of uWebSockets.js reject requests with more than 4 KiB of headers, and an auth token can
# be longer than that. The edge accepts 1 MiB of headers.
export UWS_HTTP_MAX_HEADERS_SIZE=2097152

# Node.js resets ignored signals at startup, so src/bin/process.ts ignores them again. NOHUP tells it whether SIGHUP
# was ignored, as under nohup. In that case the shell cannot trap SIGHUP, and the variable stays set.
trap '' USR1 USR2
export NOHUP=1
trap 'unset NOHUP' HUP
kill -HUP $$
trap - HUP

# A proxy has one busy thread that allocates many short-lived objects. V8's default settings suit that.
case ${1-} in
  gateway | grpc-proxy) exec "$node" "$debugger" "$0" "$@" ;;
esac

# The semi-space is 2 MiB per thread instead of 16. It then fits in the CPU caches, and a minor collection pauses a
# thread for 1 ms instead of up to 5. The old generation is collected when it has grown by 60%, instead of fourfold.
# Its first collection is at 32 MiB, because nearly everything allocated at startup stays live.
# V8's memory reducer mistakes a light load for idleness, and compacts the heap three times, with pauses of up to 15 ms.
# The member collects by itself once it is really idle.
# Threads share one mapping of V8's builtins, because a copy per thread costs 1 MiB and brings no speedup here.
# V8 gets one background thread, because four threads compiling newly hot code take CPU time from request handling.
exec "$node" \
  --max-semi-space-size=2 \
  --initial-old-space-size=32 \
  --heap-growing-percent=60 \
  --no-memory-reducer \
  --no-short-builtin-calls \
  --v8-pool-size=1 \
  "$debugger" \
  "$0" "$@"
