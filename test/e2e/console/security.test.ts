/** The console's listener: its flags, and the requests that it must reject. */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, statSync } from "node:fs";
import { request, type IncomingMessage } from "node:http";
import { request as secureRequest, type RequestOptions } from "node:https";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { packageRoot, temporaryDirOf } from "../../support/index.js";
import { etcdctl, RunningConsole, startCluster } from "./harness.js";

/** Unlike `fetch`, this can set any header. */
async function send(url: string, options: RequestOptions): Promise<IncomingMessage> {
  const sent = (url.startsWith("https") ? secureRequest : request)(url, { ...options, agent: false });
  const [response] = (await once(sent.end(options.method === "POST" ? "{}" : undefined), "response")) as [
    IncomingMessage,
  ];
  return response.resume();
}

test("a call needs the token, the console's own Host and its own Origin", async (t) => {
  const { env } = await startCluster(t);
  const running = await RunningConsole.start(t, env, ["--allowed-hosts=localhost:9000"]);
  const other = await RunningConsole.start(t, env);
  const { origin, token } = running;
  const { port, host } = new URL(origin);
  const valid = { host, origin, authorization: `Bearer ${token}` };
  const at = (name: string): typeof valid => ({ ...valid, host: name, origin: `http://${name}` });
  const cases = [
    [200, valid],
    [200, at(`localhost:${port}`)],
    [200, at("localhost:9000")],
    [401, { host, origin }],
    [401, { host, origin, cookie: `token=${token}` }],
    [401, { ...valid, authorization: `Bearer ${other.token}` }],
    [403, { host, authorization: valid.authorization }],
    [403, { ...valid, origin: "null" }],
    [403, { ...valid, origin: other.origin }],
    [403, at(`rebound.example:${port}`)],
    [403, at(`127.0.0.1.example:${port}`)],
    [403, at("localhost:1")],
    [403, { ...valid, connection: "Upgrade", upgrade: "websocket" }],
  ] as const;
  for (const [status, headers] of cases) {
    const response = await send(`${origin}/api/settings`, { method: "POST", headers });
    assert.equal(response.statusCode, status, JSON.stringify(headers));
  }
  assert.equal((await send(`${origin}/api/changes`, { method: "POST", headers: { origin } })).statusCode, 401);
  assert.equal((await send(`${origin}/api/settings`, { headers: valid })).statusCode, 404);
  assert.equal((await send(origin, { headers: at(`rebound.example:${port}`) })).statusCode, 403);
  assert.equal((await send(origin, { path: "/../package.json" })).statusCode, 404);

  const { headers } = await send(origin, {});
  assert.match(
    String(headers["content-security-policy"]),
    /^default-src 'none'; script-src 'self';.*frame-ancestors 'none'/,
  );
  assert.doesNotMatch(String(headers["content-security-policy"]), /unsafe/);
  assert.deepEqual(
    [headers["x-frame-options"], headers["referrer-policy"], headers["set-cookie"]],
    ["DENY", "no-referrer", undefined],
  );
  const { code, output } = await running.stop();
  assert.equal(code, 0);
  assert.equal(output.split(token).length, 2, "the token is printed once");
});

test("the console is read-only by default, and rejects malformed calls", async (t) => {
  const { env, client } = await startCluster(t, { seed: { a: "1" } });
  const running = await RunningConsole.start(t, env);
  const before = await client.get("a");
  const fields = {
    key: "a",
    prefix: "a",
    expected: before!.modRevision,
    revision: before!.modRevision,
    encoding: "text",
    content: "2",
  };
  for (const name of ["put", "revert", "delete", "deletePrefix", "revertPrefix", "compact"])
    assert.equal((await running.post(name, fields)).status, 403, name);
  assert.deepEqual(await client.get("a"), before);
  const malformed = [
    ["value", null],
    ["value", { key: 1 }],
    ["value", { key: "" }],
    ["value", { key: "\ud800" }],
    ["value", { key: "a", revision: -1 }],
    ["lease", { id: "x" }],
    ["constructor", {}],
  ] as const;
  for (const [name, body] of malformed)
    assert.equal((await running.post(name, body)).status, 400, JSON.stringify(body));
});

test("it uses etcdctl's certificates and user, and can serve HTTPS", async (t) => {
  const { env, connectOptions } = await startCluster(t, { tls: true, auth: true, seed: { a: "1" } });
  const running = await RunningConsole.start(t, env);
  assert.equal((await running.call("value", { key: "a" }))?.content, "1");
  assert.ok((await running.call("overview", {})).certificate!.expiresMs > Date.now());
  await assert.rejects(
    RunningConsole.start(t, { ...env, ETCDCTL_USER: "root:wrong", ETCDCTL_PASSWORD: "" }),
    /exit code 1: .*authentication failed/s,
  );

  const secure = await RunningConsole.start(t, env, [
    `--listen-cert=${env["ETCDCTL_CERT"]}`,
    `--listen-key=${env["ETCDCTL_KEY"]}`,
  ]);
  const statusFrom = async (origin: string): Promise<number | undefined> => {
    const headers = { origin, authorization: `Bearer ${secure.token}` };
    const tls = { ca: Buffer.from(connectOptions.tls!.ca!), checkServerIdentity: () => undefined };
    return (await send(`${secure.origin}/api/settings`, { method: "POST", headers, ...tls })).statusCode;
  };
  assert.match(secure.link, /^https:/);
  assert.deepEqual(
    [await statusFrom(secure.origin), await statusFrom(secure.origin.replace("https", "http"))],
    [200, 403],
  );
});

test("invalid flags are rejected, including a public address without TLS", async (t) => {
  const { env } = await startCluster(t);
  const { origin } = await RunningConsole.start(t, env);
  const cases = [
    ["--listen=0.0.0.0:0", /not a loopback address, so --listen-cert and --listen-key are required/],
    ["--listen=[::]:0", /not a loopback address/],
    ["--listen=2390", /must be host:port/],
    [`--listen=${new URL(origin).host}`, /address already in use/],
    [`--listen-cert=${etcdctl}`, /must be given together/],
    ["--command-timeout=0", /--command-timeout must be positive/],
    ["--allowed-hosts=http://localhost:9", /--allowed-hosts must be host:port/],
    ["--separator=", /must not be empty/],
  ] as const;
  for (const [flag, message] of cases) await assert.rejects(RunningConsole.start(t, env, [flag]), message);
});

test("--link-file keeps the token out of the output", async (t) => {
  const { env } = await startCluster(t);
  const directory = temporaryDirOf(t);
  const file = join(directory, "link");
  const args = ["console", "--listen=127.0.0.1:0", `--link-file=${file}`];
  const options = { env: { PATH: process.env["PATH"], ...env } };
  const child = spawn(etcdctl, args, options);
  t.after(() => child.kill());
  assert.doesNotMatch(String(await once(child.stdout, "data")), /token=/);
  assert.match(readFileSync(file, "utf8"), /^http:\S+#token=[\w-]{43}\n$/);
  assert.equal(statSync(file).mode & 0o777, 0o600);
  await assert.rejects(promisify(execFile)(etcdctl, args, options), /cannot create --link-file/);
  child.kill();
  await once(child, "close");
  assert.equal(existsSync(file), false);
});

test("etcdctl's own bundle contains none of the console's code", () => {
  const map = readFileSync(join(packageRoot, "dist", "bundle", "bin", "etcdctl.code.js.map"), "utf8");
  const { sources } = JSON.parse(map) as { sources: string[] };
  assert.ok(sources.some((source) => source.endsWith("etcdctl/console.ts")));
  assert.deepEqual(
    sources.filter((source) => /tools\/console|client\/library|doctor\/refresh/.test(source)),
    [],
  );
});
