/** Runs the behavior tables (src/platform/base/table.test-support.ts) on the real etcd and etcdctl. */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { createServer as createHttp2Server } from "node:http2";
import { buffer } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { bytesOfWord, checkTable, columnsOf, wordOf } from "../../src/platform/base/table.test-support.js";
import * as proto from "../../src/proto/index.js";
import {
  allowedRanges,
  authRecords,
  authRequestOf,
  authResult,
  grantsOf,
} from "../../src/state/auth/tables.test-support.js";
import { BoltFile } from "../../src/storage/bolt/index.js";
import { comparisonText } from "../../src/tools/etcdctl/txn.test-support.js";
import {
  base64,
  callAt,
  callOn,
  Cluster,
  etcdTest,
  frame,
  freePorts,
  GrpcClient,
  runWithOwnDns,
  unframe,
  until,
  type ClusterMember,
  type JsonObject,
} from "../support/index.js";

const isEtcd = true;
const empty = new Uint8Array(0);

async function startSingle(t: TestContext, etcd: string): Promise<{ client: GrpcClient; log: readonly string[] }> {
  const cluster = await Cluster.start([[etcd]], ["--bcrypt-cost=4", "--unsafe-no-fsync"]);
  t.after(() => cluster.stop());
  const { port, log } = cluster.members[0]!.member!;
  const client = new GrpcClient(port);
  cluster.onStop(() => client.close());
  return { client, log };
}

/** Returns the headers for a user's calls, which are empty while authentication is disabled. */
const logIn = (client: GrpcClient, name: string): Promise<Record<string, string>> =>
  callOn(client, "Auth/Authenticate", { name, password: "secret" }).then(
    ({ token }) => ({ token: String(token) }),
    () => ({}),
  );

/** Sends a request in the notation of auth-store.table.txt, and returns the error message. */
async function changeAuth(client: GrpcClient, input: string): Promise<string> {
  const path = `/etcdserverpb.Auth/${input.split(" ")[0]}`;
  return (await client.unary(path, authRequestOf(input)[0], await logIn(client, "root"))).message;
}

etcdTest("users and roles", async (t, { etcd }) => {
  const { client, log } = await startSingle(t, etcd);
  const records = async () => {
    const { messages } = await client.unary("/etcdserverpb.Maintenance/Snapshot", empty, await logIn(client, "root"));
    const bytes = Buffer.concat(messages.map((message) => proto.decodeSnapshotResponse(message).blob));
    const file = new BoltFile({ size: bytes.length, read: (at, into) => void bytes.copy(into, 0, at) });
    return authRecords((bucket) => file.entries(file.bucket(bucket)!));
  };
  const run = async (input: string): Promise<string> => {
    const [before, from] = [await records(), log.length];
    const error = await changeAuth(client, input);
    const after = await records();
    const logged = log.slice(from).flatMap((line) => {
      const { level, msg, caller, ts: _ts, stacktrace: _stack, ...fields } = JSON.parse(line) as Record<string, string>;
      return caller?.startsWith("auth/store.go") ? `${level}: ${msg} ${JSON.stringify(fields)}` : [];
    });
    return authResult(error, before, after, logged);
  };
  await checkTable("state/auth/auth-store", run, { isEtcd });
});

etcdTest("backward ranges", async (t, { etcd }) => {
  const { client } = await startSingle(t, etcd);
  for (const step of ["UserAdd root", "UserGrantRole root root", "AuthEnable"]) await changeAuth(client, step);
  let userCount = 0;
  const run = async (input: string): Promise<string> => {
    const user = `u${userCount++}`;
    await changeAuth(client, `UserAdd ${user}`);
    for (const [i, { key, rangeEnd }] of grantsOf(input).entries()) {
      const role = `${user}-${i}`;
      await changeAuth(client, `RoleAdd ${role}`);
      await changeAuth(client, `RoleGrantPermission ${role} ${wordOf(key)} ${wordOf(rangeEnd)} 0`);
      await changeAuth(client, `UserGrantRole ${user} ${role}`);
    }
    const headers = await logIn(client, user);
    return allowedRanges((key, end) =>
      callOn(client, "KV/Range", { key: base64(key), range_end: base64(end) }, headers).then(Boolean, () => false),
    );
  };
  await checkTable("state/auth/backward-ranges", run, { isEtcd });
});

etcdTest("campaigns", async (t, { etcd }) => {
  const { client } = await startSingle(t, etcd);
  for (const ID of ["7", "255", "-26"]) await callOn(client, "Lease/LeaseGrant", { ID, TTL: "600" });
  const run = async (input: string): Promise<string> => {
    const [name, lease, value] = input.split(" ");
    const request = proto.encodeCampaignRequest({
      name: bytesOfWord(name),
      lease: BigInt(lease!),
      value: bytesOfWord(value),
    });
    const { header, leader } = proto.decodeCampaignResponse(
      (await client.unary("/v3electionpb.Election/Campaign", request)).messages[0]!,
    );
    const read = await client.unary("/etcdserverpb.KV/Range", proto.encodeRangeRequest({ key: leader!.key }));
    const kv = proto.decodeRangeResponse(read.messages[0]!).kvs[0]!;
    return `${header!.revision} | ${wordOf(leader!.key)} ${leader!.rev} | ${wordOf(kv.value)} ${kv.lease} ${kv.modRevision}`;
  };
  await checkTable("client/concurrency/election", run, { isEtcd });
});

etcdTest("comparisons of etcdctl txn", async (t, { etcdctl }) => {
  const [port] = await freePorts(1);
  let received: Uint8Array = empty;
  const server = createHttp2Server((request, response) => {
    void buffer(request).then((body) => {
      if (request.url.endsWith("/Txn")) received = unframe(body)[0]!;
      response.addTrailers({ "grpc-status": "0" });
      response.writeHead(200, { "content-type": "application/grpc" }).end(frame(empty));
    });
  });
  await once(server.listen(port, "127.0.0.1"), "listening");
  t.after(() => void server.close());
  const run = (line: string): Promise<string> =>
    new Promise((resolve) => {
      execFile(etcdctl, [`--endpoints=127.0.0.1:${port}`, "txn"], (error, _, stderr) => {
        const message = stderr.split("\n")[0]!.replace("Error: ", "").replace(line, "LINE");
        resolve(error === null ? comparisonText(received) : `exit ${error.code}: ${message}`);
      }).stdin!.end(`${line}\n\n\n\n`);
    });
  await checkTable("tools/etcdctl/txn", run, { isEtcd });
});

etcdTest("SRV records", (t, { etcd }) => runWithOwnDns(t, new URL("srv-table.js", import.meta.url), etcd));

/** Checks a table whose rows each need a cluster. It has no members at first. */
function checkOnClusters(name: string, run: (cluster: Cluster, columns: string[][]) => Promise<string>): Promise<void> {
  const runRow = async (input: string): Promise<string> => {
    const cluster = await Cluster.start([], ["--unsafe-no-fsync"]);
    try {
      return await run(cluster, columnsOf(input));
    } finally {
      await cluster.stop();
    }
  };
  return checkTable(name, runRow, { isEtcd, concurrency: 8 });
}

/** Starts `running` as members of a new cluster that consists of `founders`. */
async function found(
  etcd: string,
  founders: ClusterMember[],
  running: ClusterMember[],
  flags: string[],
): Promise<void> {
  const all = founders.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  await Promise.all(running.map((each) => each.launch([etcd], all, "new", flags).ready()));
}

const allocate = (cluster: Cluster, count: number): Promise<ClusterMember[]> =>
  Promise.all(Array.from({ length: count }, () => cluster.allocateMember()));

/** Returns "ok", or the error message. */
const changeMembers = (at: ClusterMember, method: string, request: JsonObject): Promise<string> =>
  callAt(at.clientPort, `Cluster/Member${method}`, request, { "grpc-timeout": "5S" }).then(
    () => "ok",
    (error: Error) => error.message.replace(/^\S+ (etcdserver: )?| \(status.*/g, ""),
  );

etcdTest("membership rules", (_, { etcd }) =>
  checkOnClusters("state/membership/rules", async (cluster, columns) => {
    const [kinds = [], [limit] = [], [type, id, ...words] = []] = columns;
    const voters = await allocate(cluster, kinds.filter((kind) => kind === "voter").length);
    await found(etcd, voters, voters, ["--strict-reconfig-check=false", `--max-learners=${limit}`]);
    const first = voters[0]!;
    const unused = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
    const { member } = await first.call("Cluster/MemberAdd", { peerURLs: [unused[0]!], isLearner: true });
    const removed = (member as JsonObject)["ID"]!;
    await first.call("Cluster/MemberRemove", { ID: removed });
    // etcd derives an ID from the URLs and the current second, and rejects the ID of a removed member.
    if (words.includes("url8")) await sleep(1000);
    const members = kinds.includes("learner") ? [...voters, await cluster.addLearner([etcd])] : voters;
    const ID = id === "8" ? removed : ((await members[Number(id) - 1]?.id()) ?? id!);
    const peerURLs = words
      .filter((word) => /^url\d/.test(word))
      .map((word) => members[Number(word[3]) - 1]?.peerUrl ?? unused[Number(word[3]) - 8]!);
    const method = words.includes("isPromote") ? "Promote" : type!.replace(/(Learner)?Node/, "");
    let result = "";
    const request = { ID, peerURLs, isLearner: words.includes("isLearner") };
    await until(
      async () => !(result = await changeMembers(first, method, request)).includes("in sync"),
      "the learner has caught up",
    );
    return result;
  }),
);

etcdTest("removals", (_, { etcd }) =>
  checkOnClusters("server/cluster/removal", async (cluster, columns) => {
    const [states = [], [id, mode] = []] = columns;
    const members = await allocate(cluster, states.length);
    const having = (...wanted: string[]) => members.filter((_member, i) => wanted.includes(states[i]!));
    const [first, running] = [members[0]!, having("up", "down")];
    const added = having("learner", "unstarted");
    await found(
      etcd,
      members.filter((each) => !added.includes(each)),
      running,
      [`--strict-reconfig-check=${mode !== "lax"}`],
    );
    // No event shows that a peer has been connected for five seconds.
    if (running.length > 1) await sleep(6000);
    for (const each of added)
      await first.call("Cluster/MemberAdd", { peerURLs: [each.peerUrl], isLearner: having("learner").includes(each) });
    const listed = (await first.call("Cluster/MemberList"))["members"] as JsonObject[];
    for (const each of having("down")) {
      const peer = BigInt(await each.id()).toString(16);
      await each.member!.kill();
      await first.member!.waitForLog(`peer became inactive (message send to peer failed)","peer-id":"${peer}"`);
    }
    const target = listed.find(({ peerURLs }) => (peerURLs as string[])[0] === members[Number(id) - 1]?.peerUrl);
    const result = await changeMembers(first, "Remove", { ID: target?.["ID"] ?? id! });
    // What becomes of a proposal is not the table's subject. Without a quorum, the stream is reset at the deadline.
    return /^(ok)?$|deadline|timed out|canceled|not found|server stopped/.test(result) ? "proposed" : result;
  }),
);

etcdTest("cluster versions", (_, { etcd }) =>
  checkOnClusters("server/cluster/cluster-versions", async (cluster, columns) => {
    const [[current] = [], [peer] = [], [target] = []] = columns;
    // The third member only reports a version. The first one that it reports becomes the cluster's.
    const members = await allocate(cluster, 3);
    let reported = current === "none" ? peer : current;
    let checkCount = 0;
    const server = createServer(({ url }, response) => {
      if (url === "/version") checkCount++;
      if (url !== "/version" || reported === "unreachable") response.destroy();
      else response.setHeader("connection", "close").end(JSON.stringify({ etcdserver: reported }));
    });
    await once(server.listen(Number(new URL(members[2]!.peerUrl).port), "127.0.0.1"), "listening");
    cluster.onStop(() => void server.close());
    await found(etcd, members, members.slice(0, 2), ["--downgrade-check-time=1h"]);
    const first = members[0]!;
    await first.member!.waitForLog("set initial cluster version");
    reported = peer;
    if (target !== undefined) await first.call("Maintenance/Downgrade", { action: 1, version: target });
    checkCount = 0;
    await until(async () => current === "none" || checkCount >= 2, "a whole version check");
    if (members.some(({ member }) => member?.log.join().includes("invalid downgrade target")))
      return "invalid downgrade target";
    const { etcdcluster } = (await (await fetch(`http://127.0.0.1:${first.clientPort}/version`)).json()) as JsonObject;
    return etcdcluster === current ? "unchanged" : String(etcdcluster);
  }),
);
