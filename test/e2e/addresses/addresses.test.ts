/** Forms of addresses, and hosts with unreachable addresses. Each program runs in a network namespace of its own. */
import { runWithOwnDns, test, testWithBoth } from "../../support/index.js";

const program = (name: string): URL => new URL(`./${name}.js`, import.meta.url);

testWithBoth("all clients connect to the endpoints that etcdctl connects to", (t, { etcd, etcdctl }) =>
  runWithOwnDns(t, program("endpoints"), etcd, etcdctl),
);

testWithBoth("peers connect to link-local addresses", (t, { etcd }) => runWithOwnDns(t, program("link-local"), etcd));

test("every dialer connects while one address family drops all packets", (t) => runWithOwnDns(t, program("families")));
