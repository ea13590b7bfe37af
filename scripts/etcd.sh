# Shell code that runs before the server starts. scripts/setup.mjs embeds it in dist/bin/etcd, inside a JavaScript
# comment. $node is the Node.js executable, and the other variables come from scripts/node-settings.conf. In a release,
# native/launcher/src/settings.rs does the same.

limit=$(ulimit -v 2>/dev/null) || limit=unlimited
if [ "${limit:-unlimited}" != unlimited ] && [ "$limit" -lt "$address_space_kib" ]; then
  echo "etcd: cannot allocate memory: the address space is limited to $limit KiB, which is too little for Node.js. Lift the limit (ulimit -v unlimited; LimitAS=infinity in a systemd unit)" >&2
  exit 1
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
