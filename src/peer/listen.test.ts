/** Tests of listening on the configured peer URLs. */
import assert from "node:assert/strict";
import { statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { silentLogger } from "../platform/base/index.js";
import { temporaryDirOf } from "../platform/base/temporary-dir.test-support.js";
import { Registry } from "../platform/metrics/index.js";
import { listenToPeers } from "./listen.js";

test("replaces a stale file at the path of a Unix socket", async (t) => {
  const dir = temporaryDirOf(t);
  const path = join(dir, "peer.sock");
  writeFileSync(path, "");
  const urls = [{ scheme: "unix" as const, hostname: path, port: 0, text: `unix://${path}` }];
  const options = {
    listenPeerUrls: urls,
    initialAdvertisePeerUrls: urls,
    raftReadTimeout: 5000,
    electionTimeout: 1000,
  };
  const network = await listenToPeers(options, { logger: silentLogger, registry: new Registry(), tls: null });
  t.after(() => network.close());
  assert.ok(statSync(path).isSocket());
});
