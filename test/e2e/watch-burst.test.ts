/** Tests a client that sends many watch requests without waiting for their responses. */
import assert from "node:assert/strict";
import { EtcdClient } from "../../src/client/index.js";
import { encodeWatchRequest } from "../../src/proto/index.js";
import { Cluster, ourCommand, test, useManyCores } from "../support/index.js";

useManyCores();

const watches = 50_000;

test("creates every watch of a burst on one stream", async (t) => {
  const cluster = await Cluster.start([ourCommand()]);
  t.after(() => cluster.stop());
  const client = new EtcdClient({ endpoints: [`127.0.0.1:${cluster.members[0]!.clientPort}`] });
  t.after(() => client.close());
  const stream = await client.open("/etcdserverpb.Watch/Watch");
  const request = encodeWatchRequest({ requestUnion: { case: "createRequest", value: { key: Buffer.from("k") } } });
  for (let i = 0; i < watches; i++) stream.send(request);
  let created = 0;
  for await (const _ of stream.messages()) if (++created === watches) break;
  assert.equal(created, watches);
});
