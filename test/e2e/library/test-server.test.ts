/** `etcd-ts/testing`: its cleanup, its isolation from other test processes, and its faults. */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { dirname } from "node:path";
import { test } from "node:test";
import { connect, UnavailableError } from "../../../src/client/library/index.js";
import { startEtcd, type TestMember } from "../../../src/testing/index.js";
import { hangMs, ourBinaries, packageRoot, until } from "../../support/index.js";
import { longTtl, range } from "./harness.js";

function isRunning(pid: number): boolean {
  try {
    return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, "latin1"));
  } catch {
    return false;
  }
}

/** Starts a process that starts a cluster, pauses it, and then runs `rest`. */
async function startOwner(rest: string) {
  const script = `
    const { members, ...etcd } = globalThis.etcd = await (await import("etcd-ts/testing")).startEtcd();
    await globalThis.etcd.pause();
    console.log(JSON.stringify(members.map(({ pid, dataDir, endpoint }) => ({ pid, dataDir, endpoint }))[0]));
    ${rest}`;
  const env = { ...process.env, ETCD_NAME: "a variable that conflicts with a flag" };
  const owner = spawn(process.execPath, ["--input-type=module", "-e", script], {
    cwd: packageRoot,
    env,
    detached: true,
    stdio: ["ignore", "pipe", "inherit"],
  });
  const [line] = (await once(owner.stdout, "data")) as [Buffer];
  return { owner, member: JSON.parse(line.toString()) as TestMember & { pid: number } };
}

test("members and their data go when the test process exits or is killed, and parallel processes share no port", async () => {
  const [exiting, ...waiting] = await Promise.all(
    ["", ...range(2).map(() => "setInterval(() => {}, 1000)")].map(startOwner),
  );
  const members = [exiting!, ...waiting].map(({ member }) => member);
  assert.equal(new Set(members.map(({ endpoint }) => endpoint)).size, 3);
  assert.ok(waiting.every(({ member }) => isRunning(member.pid) && existsSync(member.dataDir)));
  waiting[0]!.owner.kill("SIGKILL");
  process.kill(-waiting[1]!.owner.pid!, "SIGKILL");
  await until(
    () => members.every(({ pid, dataDir }) => !isRunning(pid) && !existsSync(dirname(dataDir))),
    "all is gone",
  );
});

test("a failed start quotes the server's log", async () => {
  await assert.rejects(startEtcd({ flags: ["--no-such-flag"] }), /member0 exited[^]*no-such-flag/);
  await assert.rejects(startEtcd({ program: "/no/such/etcd" }), /member0 exited[^]*no\/such\/etcd/);
  await assert.rejects(startEtcd({ member: 3 } as never), TypeError);
});

test("reset restores the seed, whatever the test did", async () => {
  const seed = { a: "1", b: Uint8Array.of(50) };
  await using server = await startEtcd({ seed, tls: true, auth: true, flags: ["--quota-backend-bytes=2000000"] });
  const { client } = server;
  const etcdctl = (...args: string[]): string =>
    execFileSync(ourBinaries.etcdctl, [...args, "--command-timeout=300s"], {
      env: { ...process.env, ...server.env },
      encoding: "utf8",
    });
  assert.equal(etcdctl("get", "b"), "b\n2\n");
  await client.put("a", "changed", { lease: await client.session(longTtl) });
  await client.auth.addUser("user", "password");
  await client.auth.addRole("role");
  await client.tenants.set({ type: "quota", prefix: "a", keys: 1 });
  await until(
    () =>
      client.put("large", "x".repeat(500_000)).then(
        () => false,
        () => true,
      ),
    "the quota is exceeded",
  );
  await until(async () => (await client.maintenance.alarms()).length > 0, "the alarm is raised");
  await server.kill();
  await server.reset();
  assert.deepEqual(
    (await client.list().toArray()).map(({ key, value }) => key + value),
    ["a1", "b2"],
  );
  const lists = [
    client.leases.list(),
    client.auth.users(),
    client.auth.roles(),
    client.tenants.list(),
    client.maintenance.alarms(),
  ];
  assert.deepEqual(await Promise.all(lists), [[], ["root"], ["root"], [], []]);
  await server.close();
  assert.equal(existsSync(server.members[0]!.dataDir), false);
  await assert.rejects(server.restart(), { name: "ClosedError" });
});

test("partitions, pauses, kills and restarts members of a cluster", async () => {
  await using server = await startEtcd({ members: 3 });
  const isolated = await server.leader();
  await using minority = await connect({ endpoints: isolated.endpoint, timeoutMs: hangMs });
  await server.partition(isolated);
  const leader = await server.leader();
  assert.notEqual(leader, isolated);
  await server.client.put("a", "1");
  assert.equal(await minority.get("a", { serializable: true }), undefined);
  await assert.rejects(minority.get("a", { timeoutMs: 300 }), UnavailableError);
  await server.heal();
  assert.equal((await minority.get("a"))?.value, "1");

  await server.pause(isolated);
  await assert.rejects(minority.get("a", { serializable: true, timeoutMs: 300 }), UnavailableError);
  await server.kill(leader);
  assert.equal(leader.pid, undefined);
  await assert.rejects(server.leader(), /no quorum/);
  await server.restart();
  assert.equal((await minority.get("a"))?.value, "1");
  assert.equal(leader.logs().split("ready to serve client requests").length, 3);
});

test("leader() waits until a partitioned member knows that it has no leader", async () => {
  await using server = await startEtcd({ members: 3 });
  const leader = await server.leader();
  const isolated = server.members.find((member) => member !== leader)!;
  await server.partition(isolated);
  assert.equal(await server.leader(), leader);
  assert.ok(!(await server.client.maintenance.status(isolated.endpoint)).leaderId);
});

test("reset() recovers from unknown credentials and from a closed client", async () => {
  for (const hasAuth of [false, true]) {
    await using server = await startEtcd({ auth: hasAuth, seed: { a: "seed" } });
    await server.client.close();
    await server.reset();
    const { auth } = server.client;
    await server.client.put("a", "changed");
    if (hasAuth) await auth.changePassword("root", "secret");
    else {
      await auth.addUser("root", "secret");
      await auth.grantRole("root", "root");
      await auth.enable();
    }
    if (hasAuth) await server.client.close();
    await server.reset();
    assert.deepEqual([(await server.client.get("a"))?.value, await server.client.auth.isEnabled()], ["seed", hasAuth]);
  }
});
