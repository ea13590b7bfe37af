/** Tests bootstrapping a new cluster whose members know only a discovery token and service, or DNS SRV records. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after } from "node:test";
import {
  addressFlags,
  base64,
  callAt,
  etcdTest,
  freePorts,
  Member,
  ourCommand,
  runWithOwnDns,
  temporaryDir,
  testWithBoth,
  type JsonObject,
} from "../support/index.js";

const dir = await temporaryDir();
const started: Member[] = [];
after(async () => {
  await Promise.all(started.map((member) => member.kill()));
  await dir.remove();
});

async function launch(command: readonly string[], name: string, flags: readonly string[]): Promise<Member> {
  const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
  const dataDir = join(dir.path, `${name}-${clientPort}`);
  const options = { command, dataDir, clientPort, peerPort };
  const member = Member.launchBare(options, [`--name=${name}`, ...addressFlags(options), ...flags]);
  started.push(member);
  return member;
}

testWithBoth(
  "members discover each other by token, a late member is rejected because the cluster is full, and the service may require authentication",
  async (_, { etcd }) => {
    const ours = ourCommand();
    const other = [etcd];
    const service = await launch(ours, "service", []);
    // A member without --initial-cluster forms a single-member cluster.
    await service.ready();
    const registry = "/_etcd/registry/token";
    const flags = [`--discovery-endpoints=http://127.0.0.1:${service.port}`, "--discovery-token=token"];
    const setSize = (size: string): Promise<unknown> =>
      callAt(service.port, "KV/Put", { key: base64(`${registry}/_config/size`), value: base64(size) });
    const expectStartFails = async (name: string, error: string): Promise<void> => {
      for (const [i, command] of [ours, other].entries()) {
        const rejected = await launch(command, `${name}${i}`, flags);
        assert.equal((await rejected.exited).code, 1);
        assert.ok(rejected.log.join().includes(error), rejected.log.at(-1));
      }
    };
    await expectStartFails("early", "discovery: size key not found");
    await setSize("two");
    await expectStartFails("misled", "discovery: size key is bad");

    await setSize("2");
    const members = [await launch(ours, "a", flags), await launch(other, "b", flags)];
    await Promise.all(members.map((member) => member.ready()));
    for (const member of members) {
      const list = (await callAt(member.port, "Cluster/MemberList", {}))["members"] as JsonObject[];
      assert.deepEqual(list.map(({ name }) => name).toSorted(), ["a", "b"]);
    }
    await expectStartFails("late", "discovery: cluster is full");

    const call = (path: string, request: JsonObject): Promise<JsonObject> => callAt(service.port, path, request);
    await call("KV/Put", { key: base64("/_etcd/registry/users/_config/size"), value: base64("1") });
    await call("Auth/UserAdd", { name: "root", password: "secret" });
    await call("Auth/UserGrantRole", { user: "root", role: "root" });
    await call("Auth/AuthEnable", {});
    const user = ["--discovery-user=root", "--discovery-password=secret", "--discovery-dial-timeout=1m"];
    await (await launch(ours, "known", [flags[0]!, "--discovery-token=users", ...user])).ready();
  },
);

etcdTest("members discover each other through DNS SRV records, also using the search list", (t, { etcd }) =>
  runWithOwnDns(t, new URL("srv-cluster.js", import.meta.url), etcd),
);
