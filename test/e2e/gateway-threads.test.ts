/** Tests a member whose JSON gateway is busy enough to use several threads. */
import assert from "node:assert/strict";
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import {
  base64,
  HttpClient,
  longTimeoutFlags,
  Member,
  optionsWithFixedIds,
  ourCommand,
  readMetric,
  temporaryDir,
  until,
  isLongRun,
} from "../support/index.js";

/** An unknown field, which costs only the thread that parses it. */
const padding = JSON.stringify(Array.from({ length: 100_000 }, () => "a"));

async function httpThreadsOf({ pid }: Member): Promise<number> {
  const tasks = await readdir(`/proc/${pid}/task`);
  const names = tasks.map((task) => readFile(`/proc/${pid}/task/${task}/comm`, "latin1").catch(() => ""));
  return (await Promise.all(names)).filter((name) => name === "http\n").length;
}

/** Writes and reads a key of its own, until the member has had two threads for a while. Returns the number of puts. */
async function runClient(member: Member, key: string): Promise<number> {
  const client = new HttpClient(member.port);
  const post = async (path: string, fields: string): Promise<string> => {
    const { status, body } = await client.send({
      method: "POST",
      path,
      body: Buffer.from(`{"key":"${base64(key)}",${fields}}`),
    });
    assert.equal(status, 200, body.toString());
    return body.toString();
  };
  let puts = 0;
  for (let roundsLeft = 5; roundsLeft > 0; puts++) {
    const value = `"value":"${base64(`${key} ${puts}`)}"`;
    await post("/v3/kv/put", value);
    assert.ok((await post("/v3/kv/range", `"padding":${padding}`)).includes(value));
    if ((await httpThreadsOf(member)) === 2) roundsLeft--;
  }
  client.close();
  return puts;
}

test("the gateway's threads start on demand, and share the member's metrics, audit log and shutdown", async (t) => {
  const { path, remove } = await temporaryDir();
  const auditLog = join(path, "audit.log");
  const flags = [...longTimeoutFlags, "--unsafe-no-fsync", `--audit-log=${auditLog}`];
  const options = await optionsWithFixedIds(ourCommand(), join(path, "data"), flags);
  const member = Member.launch({ ...options, env: { PATH: process.env["PATH"]!, GOMAXPROCS: "4" } });
  t.after(() => member.kill().then(remove));
  await member.ready();
  let puts = 0;
  const checkMetric = async (): Promise<void> =>
    assert.equal(await readMetric(member.port, 'grpc_server_started_total{grpc_method="Put".*}'), puts);
  const load = async (): Promise<void> => {
    for (const count of await Promise.all(Array.from("abcdef", (key) => runClient(member, key)))) puts += count;
    await checkMetric();
  };
  await checkMetric();
  assert.equal(await httpThreadsOf(member), 1);
  await load();
  if (isLongRun()) {
    await until(async () => (await httpThreadsOf(member)) === 1, "the further threads exit");
    await checkMetric();
    await load();
  }
  assert.deepEqual(await member.stop(), { code: null, signal: "SIGTERM" });
  assert.equal((await readFile(auditLog, "utf8")).match(/Put"/g)?.length, puts);
});
