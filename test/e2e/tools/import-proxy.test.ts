/** Tests bulk writes through a proxy that limits the size of requests. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http2";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { framed } from "../../../src/client/core/index.js";
import { EtcdClient } from "../../../src/client/index.js";
import { decodeTxnRequest, encodeTxnResponse } from "../../../src/proto/index.js";
import { BatchWriter } from "../../../src/tools/bulk/index.js";
import { hangMs, test } from "../../support/index.js";

test("after HTTP status 413, transactions shrink, and only a key that cannot fit is skipped", async (t) => {
  let storedCount = 0;
  const proxy = createServer((request, response) => {
    void buffer(request).then((body) => {
      if (body.length > 1000) return response.writeHead(413).end();
      storedCount += decodeTxnRequest(body.subarray(5)).success.length;
      response.addTrailers({ "grpc-status": "0" });
      return response
        .writeHead(200, { "content-type": "application/grpc" })
        .end(framed(encodeTxnResponse({ succeeded: true })));
    });
  }).listen(0, "127.0.0.1");
  t.after(() => proxy.close());
  await once(proxy, "listening");
  const client = new EtcdClient({ endpoints: [`127.0.0.1:${(proxy.address() as AddressInfo).port}`] });
  t.after(() => client.close());
  const writes = [600, 600, 2000, 600].map((size, i) => ({ key: Buffer.from(`k${i}`), value: Buffer.alloc(size) }));
  const skipped: string[] = [];
  await new BatchWriter(client, hangMs, t.signal).write(writes, ({ key }, reason) =>
    skipped.push(`${key.toString()} ${reason}`),
  );
  assert.deepEqual([storedCount, skipped], [3, ["k2 too-large"]]);
});
