/** Tests `npm start -- <flags>` in the checkout by running the script from package.json the way npm does. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, test } from "node:test";
import {
  base64,
  callAt,
  freePorts,
  type JsonObject,
  Member,
  packageRoot,
  temporaryDir,
  type TemporaryDir,
} from "../support/index.js";

const { scripts } = JSON.parse(readFileSync(join(packageRoot, "package.json"), "utf8")) as {
  scripts: { start: string };
};
/** Like npm, appends the arguments to the script line. */
const command = ["/bin/sh", "-c", `${scripts.start} "$@"`, "start"];

let member: Member | undefined;
let dir: TemporaryDir;

const launch = async (...flags: readonly string[]): Promise<Member> => {
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const dataDir = join(dir.path, "a directory");
  return (member = Member.launch({ command, cwd: packageRoot, dataDir, clientPort, peerPort, flags }));
};

beforeEach(async () => {
  dir = await temporaryDir();
});

afterEach(async () => {
  await member?.kill();
  await dir.remove();
});

test("serves with the given flags, exits on Ctrl-C, and loses no data", async () => {
  const first = await launch();
  await first.ready();
  await callAt(first.port, "KV/Put", { key: base64("kept"), value: base64("value") });
  first.signal("SIGINT");
  assert.deepEqual(await first.exited, { code: null, signal: "SIGINT" });

  const second = await launch();
  await second.ready();
  const { kvs } = await callAt(second.port, "KV/Range", { key: base64("kept") });
  assert.deepEqual(
    (kvs as JsonObject[]).map(({ value }) => value),
    [base64("value")],
  );
});

test("exits with etcd's status on an unknown flag", async () => {
  const { exited } = await launch("--nope");
  assert.deepEqual(await exited, { code: 2, signal: null });
});
