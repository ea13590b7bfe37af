/** Tests the proxy's HTTP endpoints through the same Unix socket path that the edge would use. */
import assert from "node:assert/strict";
import { existsSync, readdirSync, rmSync } from "node:fs";
import { get, type Server } from "node:http";
import { test, type TestContext } from "node:test";
import { silentLogger } from "../../../platform/base/index.js";
import { createTemporaryDir } from "../../../platform/base/temporary-dir.test-support.js";
import type { EtcdClient } from "../../../client/index.js";
import { ErrPermissionDenied, ErrUserEmpty, type EtcdError } from "../../../proto/errors/index.js";
import { httpServer, listenForEdge } from "./http.js";

/** Returns a client whose reads and watches fail with the given errors. */
function failingClient(read: EtcdError, watch: EtcdError): EtcdClient {
  const client = {
    invoke: () => Promise.reject(read),
    open: () => Promise.reject(watch),
    closed: new AbortController().signal,
  };
  // A real client would need a cluster with authentication enabled.
  return client as unknown as EtcdClient;
}

async function httpGet(server: Server, path: string, t: TestContext): Promise<string> {
  const cleanups: (() => void)[] = [];
  const socketPath = await listenForEdge(server, cleanups);
  t.after(() => {
    server.close();
    for (const cleanUp of cleanups) cleanUp();
  });
  return new Promise((resolve, reject) => {
    get({ socketPath, path }, (response) => {
      let body = "";
      response.setEncoding("utf8");
      response.on("data", (chunk: string) => (body += chunk));
      response.on("end", () => resolve(`${response.statusCode} ${body.trimEnd()}`));
    }).on("error", reject);
  });
}

test("/proxy/health accepts a rejected watch, but no read error other than permission denied", async (t) => {
  const denied = new ErrPermissionDenied();
  const healthOf = (self: EtcdClient): Promise<string> => {
    const server = httpServer({ cluster: self, tls: undefined, self, logger: silentLogger });
    return httpGet(server, "/proxy/health", t);
  };
  assert.equal(await healthOf(failingClient(denied, denied)), '200 {"health":"true","reason":""}');
  const reason = "GET ERROR:etcdserver: user name is empty";
  assert.equal(
    await healthOf(failingClient(new ErrUserEmpty(), denied)),
    `503 {"health":"false","reason":"${reason}"}`,
  );
});

test("the socket leaves no file behind", { skip: !existsSync("/proc/self/fd") }, async (t) => {
  const dir = createTemporaryDir();
  const { TMPDIR: before } = process.env;
  process.env["TMPDIR"] = dir;
  t.after(() => {
    if (before === undefined) delete process.env["TMPDIR"];
    else process.env["TMPDIR"] = before;
    rmSync(dir, { recursive: true });
  });
  const cluster = failingClient(new ErrPermissionDenied(), new ErrPermissionDenied());
  const server = httpServer({ cluster, tls: undefined, self: null, logger: silentLogger });
  assert.match(await httpGet(server, "/health", t), /^200 /);
  assert.deepEqual(readdirSync(dir), []);
});
