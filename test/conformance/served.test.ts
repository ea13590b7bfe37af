/**
 * Checks that every RPC in the .proto files is implemented: a malformed request must get a decoding error, not
 * Unimplemented.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { methods } from "../../src/proto/index.js";
import { freePorts, GrpcClient, Member, ourCommand, temporaryDir } from "../support/index.js";

const command = ourCommand();
const internal = 13;
/** Invalid as any message type: a field that declares 5 bytes and has none. */
const truncatedMessage = Buffer.of(0x0a, 5);

let member: Member | null = null;
let cleanUp = async (): Promise<void> => {};

before(async () => {
  const dir = await temporaryDir();
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  cleanUp = dir.remove;
  member = await Member.start({ command, dataDir: join(dir.path, "data"), clientPort, peerPort });
});

after(async () => {
  await member?.kill();
  await cleanUp();
});

test("every RPC in the .proto files is implemented and decodes its request", async () => {
  const client = new GrpcClient(member?.port ?? 0);
  for (const { path, clientStreams, serverStreams } of methods) {
    const reply = await client.unary(path, truncatedMessage);
    const expectedError =
      clientStreams || serverStreams ? "failed to unmarshal the received message" : "error unmarshalling request";
    assert.equal(reply.status, internal, `${path}: ${reply.status} ${reply.message}`);
    assert.ok(reply.message.startsWith(`grpc: ${expectedError}: proto:`), `${path}: ${reply.message}`);
  }
  client.close();
});
