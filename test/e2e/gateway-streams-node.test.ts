/**
 * Reruns gateway-streams.test.ts and http-framing.test.ts with Node's built-in HTTP server, the fallback for
 * uWebSockets.js.
 */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { installWithoutOptional, Member, optionsWithFixedIds, temporaryDir } from "../support/index.js";

const dir = await temporaryDir();
after(() => dir.remove());
const command = installWithoutOptional(dir.path);

test("without uWebSockets.js the server logs that it uses the fallback", async () => {
  const options = await optionsWithFixedIds([command], `${dir.path}/data`);
  const member = await Member.start(options);
  assert.equal((await fetch(`http://127.0.0.1:${options.clientPort}/health`)).status, 200);
  assert.match(await member.waitForLog("serving HTTP/1.1 with Node's built-in server"), /"level":"info"/);
  assert.deepEqual(await member.stop(), { code: null, signal: "SIGTERM" });
});

process.env["OURS"] = command;
await import("./gateway-streams.test.js");
await import("./http-framing.test.js");
