/** Tests a server-streaming call whose request uses up the stream's flow-control window. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { base64, encodeMessage, GrpcClient } from "../support/index.js";
import { ours, Site } from "./data-dir/harness.js";

test("a Node.js client can half-close a RangeStream call after a large request", async (t) => {
  const member = await (await Site.create(t)).start(ours);
  const client = new GrpcClient(member.port);
  t.after(() => client.close());
  // At this size, Node.js ends the stream with an empty DATA frame.
  const request = encodeMessage("etcdserverpb.RangeRequest", { key: base64(Buffer.alloc(622_587, "k")) });
  assert.equal((await client.unary("/etcdserverpb.KV/RangeStream", request)).status, 0);
});
