/**
 * Fuzzes the JSON gateway's decoder and encoder against Go's encoding/json and protojson. All output bytes and error
 * messages must match.
 */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { decodeJson, encodeJson } from "../../src/api/http/index.js";
import { methods, type MessageDescriptor } from "../../src/proto/index.js";
import { chooseSeed, Prng } from "../support/index.js";
import { brokenJson, randomJson } from "./json-cases.js";
import { Oracle, plainSpaces } from "./oracle.js";
import { randomMessage } from "./proto-cases.js";

const oracle = await Oracle.start();
after(() => oracle?.stop());
const needsGo = { skip: oracle ? false : "Go is not installed" };
const rounds = Number(process.env["FUZZ_ROUNDS"] ?? 20_000);

const served = methods.filter(({ service }) => service.startsWith("etcdserverpb."));
const requests = served.map(({ request }) => request);
const responses = served.map(({ response }) => response);

function decodeOurs(descriptor: MessageDescriptor, body: Buffer): string {
  try {
    return Buffer.from(decodeJson(descriptor, body)).toString("hex");
  } catch (error) {
    assert.ok(error instanceof Error && /^(JsonSyntaxError|ProtoJsonError)$/.test(error.name), String(error));
    return error.message;
  }
}

test("request bodies decode to the same messages and errors as in Go", needsGo, async (t) => {
  const seed = chooseSeed();
  t.diagnostic(`SEED=${seed}`);
  const prng = new Prng(seed);
  let accepted = 0;
  for (let round = 0; round < rounds; round += 100) {
    const comparisons = Array.from({ length: 100 }, async (_, i) => {
      const descriptor = prng.pick(requests);
      const text = randomJson(prng, descriptor);
      const body = prng.oneIn(3) ? brokenJson(prng, text) : Buffer.from(text);
      const verdict = await oracle!.query("j", descriptor.name, body);
      const expected = verdict.accepted ? verdict.bytes.toString("hex") : verdict.text;
      const context = `SEED=${seed} round ${round + i}: ${descriptor.name} ${JSON.stringify(body.toString("latin1"))}`;
      assert.equal(decodeOurs(descriptor, body), expected, context);
      if (verdict.accepted) accepted++;
    });
    await Promise.all(comparisons);
  }
  assert.ok(accepted > rounds / 4 && accepted < rounds, `${accepted} of ${rounds} accepted`);
});

test("responses encode to the same JSON as in Go", needsGo, async (t) => {
  const seed = chooseSeed();
  t.diagnostic(`SEED=${seed}`);
  const prng = new Prng(seed);
  for (let round = 0; round < rounds; round += 100) {
    const comparisons = Array.from({ length: 100 }, async (_, i) => {
      const descriptor = prng.pick(responses);
      // Canonicalize the message: our server writes what Go would write for any message that it can parse.
      const message = await oracle!.query("p", descriptor.name, randomMessage(prng, descriptor));
      if (!message.accepted) return;
      const verdict = await oracle!.query("e", descriptor.name, message.bytes);
      if (!verdict.accepted) return;
      const expected = plainSpaces(verdict.bytes.toString());
      const separator = expected.includes('", "') || !expected.includes('","') ? ", " : ",";
      const json = plainSpaces(Buffer.from(encodeJson(descriptor, message.bytes, separator)).toString());
      const context = `SEED=${seed} round ${round + i}: ${descriptor.name} ${message.bytes.toString("hex").slice(0, 400)}`;
      assert.deepEqual(JSON.parse(json), JSON.parse(expected), context);
      assert.equal(compact(json), compact(expected), context);
    });
    await Promise.all(comparisons);
  }
});

/** Removes spaces after commas, which protojson adds or omits depending on the build. */
function compact(json: string): string {
  return json.replace(/, (?=["{[\d\]tf-])/g, ",");
}
