/** Tests what a member with default settings reveals to web pages and anonymous clients, and what it prints for shells. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { after, before } from "node:test";
import { WebSocket } from "ws";
import { base64, test } from "../support/index.js";
import { ownEtcdctl } from "./own-etcdctl.js";
import { programEnv } from "./pair.js";
import { ToolHarness } from "./tools/harness.js";

let harness: ToolHarness;
before(async () => {
  const passwords = ["--discovery-password=first-secret", "-discovery-password", "second-secret"];
  harness = await ToolHarness.start(() => [...passwords, "--enable-pprof"]);
});
after(() => harness.stop());

const shell = (script: string): string =>
  execFileSync("bash", ["-c", `etcdctl() { "$0" --endpoints=${harness.endpoint} "$@"; }\n${script}`, ownEtcdctl], {
    encoding: "utf8",
    env: programEnv,
  });

test("a foreign web page can neither call the API nor open a WebSocket", async () => {
  const origin = "https://unrelated.example";
  await harness.ctl("put", "kept", "1");
  const request = { method: "POST", headers: { origin }, body: JSON.stringify({ key: base64("kept") }) };
  const response = await fetch(`http://${harness.endpoint}/v3/kv/deleterange`, request);
  assert.deepEqual([response.status, response.headers.get("access-control-allow-origin")], [403, null]);
  assert.equal((await fetch(`http://127.0.0.1:${harness.member.options.peerPort}/leases`, request)).status, 403);
  const url = `ws://${harness.endpoint}/v3/kv/range`;
  await assert.rejects(once(new WebSocket(url, { origin }), "open"), /403/);

  const own = new WebSocket(url, { origin: `http://${harness.endpoint}` });
  await once(own, "open");
  own.send(request.body);
  assert.match(String(await once(own, "message")), /"count":"1"/);
  own.close();
});

test("the command line is served without passwords", async () => {
  for (const path of ["/debug/vars", "/debug/pprof/cmdline"]) {
    const text = await (await fetch(`http://${harness.endpoint}${path}`)).text();
    assert.match(text, /--discovery-password=\(not shown\)/);
    assert.doesNotMatch(text, /-secret/);
  }
});

test("a grant that would have no effect fails, and succeeds after the command that it names", async () => {
  const [role, key] = ["-a role", "/$(echo app)/"];
  await harness.ctl("role", "add", "--", role);
  await harness.ctl("role", "grant-permission", "--", role, "read", key);
  for (const range of ["--prefix", "--from-key"]) {
    const grant = (type: string): string[] => ["role", "grant-permission", range, "--", role, type, key];
    await harness.ctl(...grant("readwrite"));
    const { code, stderr } = await harness.run(grant("read"));
    assert.equal(code, 1);
    shell(/^Error: .* first run: (.*)$/m.exec(stderr)![1]!);
    await harness.ctl(...grant("read"));
    assert.match(await harness.ctl("role", "get", "--", role), /KV Write:\n$/);
  }
});

test("a shell reads the settings that member add prints as text", async () => {
  const name = 'n$(echo 1)`echo 2`$HOME"\\';
  const output = await harness.ctl("member", "add", name, "--learner", "--peer-urls=http://127.0.0.1:1");
  const settings = output.slice(output.indexOf("ETCD_NAME="));
  assert.equal(shell(`${settings}printf %s "$ETCD_NAME"`), name);
  assert.ok(shell(`${settings}printf %s "$ETCD_INITIAL_CLUSTER"`).includes(`${name}=http://127.0.0.1:1`));
});
