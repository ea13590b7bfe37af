/** Checks of a learner with --serve-as-learner that apply whether the voters run etcd or etcd-ts. */
import assert from "node:assert/strict";
import { EtcdClient, Watch } from "../../../src/client/index.js";
import { encodeLockRequest } from "../../../src/proto/index.js";
import { base64, HttpClient, ourCommand, type Cluster, type ClusterMember } from "../../support/index.js";
import { runOwnEtcdctl } from "../own-etcdctl.js";

export const servingLearner = [...ourCommand(), "--serve-as-learner"];

/** Runs etcdctl against one member, and returns its output and its errors. */
export async function etcdctl({ clientPort }: ClusterMember, line: string): Promise<string> {
  const { stdout, stderr } = await runOwnEtcdctl([`--endpoints=127.0.0.1:${clientPort}`, ...line.split(" ")]);
  return stdout + stderr;
}

/** Returns the status and the body of a GET request, or of a POST request if there is a `json` body. */
export async function http({ clientPort }: ClusterMember, path: string, json?: object): Promise<string> {
  const client = new HttpClient(clientPort);
  const post = json && { method: "POST", body: Buffer.from(JSON.stringify(json)) };
  const { status, body } = await client.send({ method: "GET", path, ...post }).finally(() => client.close());
  return `${status} ${body.toString()}`;
}

export async function checkServing(cluster: Cluster, learner: ClusterMember): Promise<void> {
  const voter = cluster.members[0]!;
  const client = new EtcdClient({ endpoints: [`127.0.0.1:${learner.clientPort}`] });
  cluster.onStop(() => client.close());
  const watch = new Watch(client, { key: Buffer.from("key") }).responses();
  await watch.next();
  for (let i = 0; i < 20; i++) {
    const [writer, reader] = i % 2 === 0 ? [voter, learner] : [learner, voter];
    await writer.put("key", String(i));
    assert.equal(await reader.get("key"), String(i));
    assert.equal(Buffer.from((await watch.next()).value!.events[0]!.kv!.value).toString(), String(i));
  }
  await watch.return(undefined);

  const [, lease] = /^lease (\w+) granted/.exec(await etcdctl(learner, "lease grant 600"))!;
  assert.match(await etcdctl(learner, `lease keep-alive --once ${lease}`), /keepalived with TTL\(600\)/);
  assert.match(await etcdctl(learner, `lease timetolive ${lease}`), /granted with TTL\(600s\)/);
  await client.call(
    "/v3lockpb.Lock/Lock",
    encodeLockRequest({ name: Buffer.from("lock"), lease: BigInt(`0x${lease}`) }),
  );
  assert.equal(await etcdctl(voter, "get --prefix --keys-only lock"), `lock/${lease!.replace(/^0+/, "")}\n\n`);

  assert.match(await http(learner, "/v3/kv/put", { key: base64("json"), value: base64("1") }), /^200/);
  assert.match(await http(learner, "/v3/kv/range", { key: base64("json") }), /^200 .*"value":"MQ=="/);
  assert.equal(await http(learner, "/readyz"), "200 ok\n");
  assert.match(await http(learner, "/readyz/non_learner"), /^503/);
  assert.match(await http(learner, "/health"), /^200 \{"health":"true"/);
  assert.equal(new Set(await cluster.hashes(await learner.put("last", ""))).size, 1);

  assert.equal((await learner.status())["isLearner"], true);
  assert.match(await etcdctl(learner, "member list"), /, true$/m);
  await assert.rejects(learner.call("Cluster/MemberPromote", { ID: await learner.id() }), /not supported for learner/);
  await assert.rejects(learner.call("Maintenance/Downgrade", { version: "3.6" }), /not supported for learner/);

  for (const line of ["user add root:r", "user add guest:g", "auth enable"]) await etcdctl(voter, line);
  assert.equal(await etcdctl(learner, "--user=root:r put key value"), "OK\n");
  assert.match(await etcdctl(learner, "--user=guest:g get key"), /permission denied/);
  assert.match(await etcdctl(learner, "--user=root:r auth disable"), /Disabled/);
}
