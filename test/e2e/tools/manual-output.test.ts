/** Runs the commands of the manual that need only one member, and compares their output with what the pages show. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { base64, ourCommand, until } from "../../support/index.js";
import { blocksOf } from "../cluster/operator.js";
import { runProgram } from "../pair.js";
import { programPath, ToolHarness } from "./harness.js";
import { assertSameShape, assertShownOutput, type Section } from "./shown-output.js";
import { checkTranscripts, runScript } from "./transcript.js";

async function start(t: TestContext, flagsIn?: (directory: string) => readonly string[]): Promise<ToolHarness> {
  const harness = await ToolHarness.start(flagsIn, ourCommand(), { advertisesRealUrl: true });
  t.after(() => harness.stop());
  return harness;
}

/** Runs the section's last `sh` block, or the lines of it that `only` matches, and checks its first `text` block. */
async function checkBlock(harness: ToolHarness, section: Section, only = /./): Promise<void> {
  const lines = (await blocksOf(section[0], "sh", section[1])).at(-1)!.split("\n");
  const script = lines
    .filter((line) => only.test(line))
    .join("\n")
    // The pages run etcdctl in a container or on another host.
    .replaceAll(/(docker exec etcd|kubectl exec etcd-0 --) |--endpoints=\S+ /g, "");
  // etcdctl rejects a flag if its variable is set too.
  const unset = script.includes("--command-timeout") ? "unset ETCDCTL_COMMAND_TIMEOUT" : "";
  const { output, code } = await runScript(harness, `set -e\n${unset}\n${script}`);
  assert.equal(code, 0, output);
  await assertShownOutput(section, output);
}

/** Checks the section's `console` blocks. A stream is ended after its first two messages, in place of Ctrl-C. */
const checkConsole = (harness: ToolHarness, section: Section): Promise<void> =>
  checkTranscripts(harness, section, {
    normalize: "shape",
    adapt: (command) =>
      command
        .replace("localhost:2379", harness.endpoint)
        .replace(/^curl/, "curl -s")
        .replace(/^curl -s -N .*/, (stream) => `exec 3< <(exec ${stream}); head -n 2 <&3; kill $!`),
  });

test("the comparison ignores values that vary, and detects other differences", () => {
  const shown = "Member 6c1594a53af5b798 at 10.0.0.1:2379 has 41 kB, took 1.5ms\n…\ndone (a)\n";
  const printed = "Member c1594a53af5b79f at 127.9.9.2:41 has 1.2 MB,  took 2s\nmore\ndone (a)\n";
  assertSameShape(printed, shown);
  for (const wrong of [printed.replace("has", "had"), `first\n${printed}`, `${printed}last\n`, ""])
    assert.throws(() => assertSameShape(wrong, shown), /The page shows/);
});

test("the pages on the HTTP endpoints, tools, tenants and maintenance", async (t) => {
  const harness = await start(t);
  const put = (key: string, value = "x"): Promise<string> => harness.ctl("put", key, value);
  await checkConsole(harness, ["clients.md", "Requests"]);
  await checkConsole(harness, ["clients.md", "Streaming responses"]);
  await checkConsole(harness, ["monitoring.md", "Health checks"]);
  await put("config/db", "postgres://db:5432");
  await put("config/mode", "fast");
  await checkConsole(harness, ["tools.md", "Export and import"]);

  for (let i = 0; i < 12; i++) await put(`/shop/${i}`);
  await checkBlock(harness, ["tenants.md", "Quotas"]);
  await checkBlock(harness, ["tenants.md", "Rate limits"]);
  await harness.ctl("quota", "set", "/shop/", "--keys=12");
  const { stderr } = await harness.run(["put", "/shop/more", "x"]);
  await assertShownOutput(["tenants.md", "Quotas"], /^Error: .*/m.exec(stderr)![0], 1);

  await checkBlock(harness, ["maintenance.md", "Compaction"]);
  await checkBlock(harness, ["maintenance.md", "Defragmentation"]);
});

test("the deployment pages' checks of a running member", async (t) => {
  const harness = await start(t);
  await checkBlock(harness, ["installation.md", "From the archive"], /^etcd /);
  await checkBlock(harness, ["installation.md", "Run a member"], /etcdctl/);
  await checkBlock(harness, ["helm.md", "Install"], /etcdctl/);
  await checkBlock(harness, ["operation.md", "Rolling upgrade"], /etcdctl/);
  await checkBlock(harness, ["kubernetes.md", "Move events and leases to a second cluster"]);
  await assertShownOutput(
    ["migrate.md", "Before you start"],
    await harness.ctl("endpoint", "hashkv", "--cluster", "-w", "table"),
  );
});

test("the pages on a full database, and on converting its directory", async (t) => {
  const harness = await start(t, () => ["--quota-backend-bytes=1000000"]);
  const isFull = async (): Promise<boolean> => (await harness.run(["put", "large"], "x".repeat(300_000))).code !== 0;
  await until(isFull, "the database is full");
  await checkBlock(harness, ["maintenance.md", "Database quota exceeded"]);
  await harness.ctl("put", "accepted", "again");

  await harness.member.stop();
  const dataDir = join(harness.directory, "data");
  const { stderr } = await runProgram(programPath("etcdutl"), ["convert", "--to", "etcd", "--data-dir", dataDir]);
  await assertShownOutput(["migrate.md", "Switch back"], stderr);
});

test("the pages on users and on the audit log", async (t) => {
  const harness = await start(t, (directory) => [
    "--bcrypt-cost=4",
    `--audit-log=${join(directory, "audit.log")}`,
    "--audit-methods=KV/Put",
  ]);
  const [, lease] = (await harness.ctl("lease", "grant", "1000")).split(" ");
  await checkConsole(harness, ["security.md", "Users and roles"]);
  const [login = ""] = await blocksOf("clients.md", "sh", "Authentication");
  const script = login.replaceAll("localhost:2379", harness.endpoint).replace(/^curl/m, "curl -s");
  // jq is not installed everywhere.
  const { output } = await runScript(harness, script.replace("jq -r .token", `sed 's/.*"token":"\\([^"]*\\).*/\\1/'`));
  await assertShownOutput(["clients.md", "Authentication"], output);
  assert.ok(output.includes(base64("/app/x")), output);

  await harness.ctl("--user=alice:secret", "put", "/app/audited", "x", `--lease=${lease}`);
  let line: string | undefined;
  const isLogged = async (): Promise<boolean> => {
    line = /^.*audited.*$/m.exec(await readFile(join(harness.directory, "audit.log"), "utf8"))?.[0];
    return line !== undefined;
  };
  await until(isLogged, "the put is in the audit log");
  const [shown = ""] = await blocksOf("security.md", "json", "Enable the audit log");
  assertSameShape(line!.replace("/app/audited", "/registry/secrets/a"), shown);
});
