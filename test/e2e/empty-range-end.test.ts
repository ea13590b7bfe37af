/** Some protobuf libraries encode an empty range_end instead of omitting it. Before 3.7.5, etcd read that as "no end". */
import assert from "node:assert/strict";
import { EtcdClient } from "../../src/client/index.js";
import { decodeDeleteRangeResponse, decodeRangeResponse, encodePutRequest } from "../../src/proto/index.js";
import { Member, optionsWithFixedIds, temporaryDir, testWithBoth } from "../support/index.js";

testWithBoth("an explicitly empty range_end selects a single key", async (t, { etcd }) => {
  const directory = await temporaryDir();
  const member = await Member.start(await optionsWithFixedIds([etcd], directory.path));
  const client = new EtcdClient({ endpoints: [`127.0.0.1:${member.port}`] });
  t.after(async () => {
    client.close();
    await member.kill();
    await directory.remove();
  });
  for (const key of ["a", "b"]) await client.call("/etcdserverpb.KV/Put", encodePutRequest({ key: Buffer.from(key) }));
  // Field 1 (key) is "a", and field 2 (range_end) has length 0.
  const request = Buffer.of(0x0a, 1, 0x61, 0x12, 0);
  assert.equal(decodeRangeResponse(await client.call("/etcdserverpb.KV/Range", request)).count, 1);
  assert.equal(decodeDeleteRangeResponse(await client.call("/etcdserverpb.KV/DeleteRange", request)).deleted, 1);
});
