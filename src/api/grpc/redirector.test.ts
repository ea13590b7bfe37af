/** Tests which calls a member that is out of service refuses, and how it recognizes a client without other endpoints. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  CallBatchReader,
  callHeaderBytes,
  CallFlag,
  CallKind,
  gatewayCallBit,
  MetadataTag,
} from "../../platform/native/index.js";
import { encodeRangeRequest } from "../../proto/index.js";
import { callRecord } from "./call-record.test-support.js";
import { HeldCalls } from "./held-calls.js";
import { methodIndex, type ServedPath } from "./methods.js";
import { handshakeDelayMs, Redirector, type ServiceState } from "./redirector.js";

interface TestCall {
  readonly path?: ServedPath;
  readonly message?: Uint8Array;
  readonly timeoutMs?: number;
  readonly flags?: number;
  readonly callId?: number;
}

function readerOf(bytes: Uint8Array): CallBatchReader {
  const reader = new CallBatchReader();
  reader.reset(bytes, bytes.length);
  reader.next();
  return reader;
}

class Harness {
  /** Starts just before arrival times wrap around. */
  nowMs = 2 ** 32 / 1000 - 100;
  host = "10.0.0.1";
  #connectionId = 1;
  #callId = 0;
  #timer = (): void => {};
  readonly #held = new HeldCalls();
  readonly #resumed: string[] = [];
  readonly redirector: Redirector = new Redirector({
    connections: { of: (id) => ({ address: `${this.host}:${id}`, commonName: "" }) },
    held: this.#held,
    resume: (calls) => {
      for (const call of calls)
        this.#held.release(call, (bytes) => this.#resumed.push(this.redirector.check(readerOf(bytes))));
    },
    nowMs: () => this.nowMs,
    after: (_, run) => (this.#timer = run),
  });

  constructor(state: ServiceState) {
    this.redirector.state = state;
  }

  call(call: TestCall = {}): string {
    return this.redirector.check(this.#record(call));
  }

  reconnect(): void {
    this.redirector.closed(this.#connectionId++);
    this.redirector.opened(this.#record({}));
    this.nowMs += handshakeDelayMs;
  }

  /** Returns the verdicts on the held calls. */
  endHold(): string[] {
    this.#timer();
    return this.#resumed.splice(0);
  }

  #record(call: TestCall): CallBatchReader {
    const { path = "/etcdserverpb.KV/Put", message = new Uint8Array(0), callId = ++this.#callId, timeoutMs } = call;
    // The token reserves the space for the timeout.
    const bytes = Buffer.from(callRecord(callId, message, methodIndex(path), CallKind.Call, "1234"));
    bytes[9] = call.flags ?? CallFlag.Redirectable;
    bytes.writeUInt32LE(this.#connectionId, 20);
    bytes.writeUInt32LE((this.nowMs * 1000) >>> 0, 24);
    if (timeoutMs !== undefined) {
      bytes[callHeaderBytes] = MetadataTag.Timeout;
      bytes.writeUInt32LE(timeoutMs, callHeaderBytes + 4);
    }
    return readerOf(bytes);
  }
}

const other = { message: Uint8Array.of(1), timeoutMs: 5000 };
const watch = { path: "/etcdserverpb.Watch/Watch" } as const;
const range = { path: "/etcdserverpb.KV/Range" } as const;
const serializable = { ...range, message: encodeRangeRequest({ serializable: true }) };

test("admits calls that are meant for this member, or that the client would not retry", () => {
  const harness = new Harness("impaired");
  for (const name of ["Status", "HashKV", "Snapshot", "Defragment"] as const)
    assert.equal(harness.call({ path: `/etcdserverpb.Maintenance/${name}` }), "admit");
  for (const call of [serializable, { flags: 0 }, { callId: gatewayCallBit }, { message: new Uint8Array(256 << 10) }])
    assert.equal(harness.call(call), "admit");
  for (const call of [range, watch, { timeoutMs: 100 }]) assert.equal(harness.call(call), "refuse");
  assert.equal(new Harness("standby").call({ timeoutMs: 100 }), "admit");
  assert.equal(new Harness("diverged").call(serializable), "refuse");
  assert.equal(new Harness("serving").call(), "admit");
});

test("a retry pins its connection, including the calls that overtook it", () => {
  for (const state of ["standby", "late", "impaired"] as const) {
    const harness = new Harness(state);
    assert.equal(harness.call({ timeoutMs: 5000 }), "refuse");
    harness.reconnect();
    assert.equal(harness.call(other), "held");
    assert.equal(harness.call({ timeoutMs: 4740 }), "admit");
    assert.deepEqual(harness.endHold(), ["admit"]);
    assert.equal(harness.call(watch), state === "impaired" ? "fail" : "admit");
    harness.nowMs += 10_000;
    assert.equal(harness.call(other), state === "standby" ? "admit" : "refuse");
  }
});

test("a call with another deadline, request or host is not a retry", () => {
  const harness = new Harness("standby");
  harness.call({ timeoutMs: 5000 });
  harness.reconnect();
  harness.call({ timeoutMs: 5000 });
  harness.call({ ...other, timeoutMs: 4750 });
  assert.deepEqual(harness.endHold(), ["refuse", "refuse"]);
  harness.host = "10.0.0.2";
  assert.equal(harness.call({ timeoutMs: 4750 }), "refuse");
});

test("a retry without a deadline pins its connection only while the member works", () => {
  const harness = new Harness("standby");
  for (const call of [{}, watch, range]) harness.call(call);
  harness.reconnect();
  assert.deepEqual([harness.call(watch), harness.call(other)], ["admit", "admit"]);
  harness.redirector.state = "impaired";
  assert.deepEqual([harness.call(range), harness.call(), harness.call()], ["fail", "admit", "held"]);
  assert.deepEqual(harness.endHold(), ["refuse"]);
});

test("a member that responds late serves the retried reads and watches that have no deadline", () => {
  const harness = new Harness("late");
  assert.deepEqual([harness.call(range), harness.call(watch)], ["refuse", "refuse"]);
  harness.reconnect();
  assert.deepEqual([harness.call(range), harness.call(watch), harness.call(other)], ["admit", "admit", "held"]);
});

test("forgets the oldest refusals, and admits held calls after a return to service", () => {
  const harness = new Harness("standby");
  harness.call();
  for (let i = 0; i < 5000; i++) harness.call({ message: Buffer.from(`${i}`) });
  harness.reconnect();
  assert.equal(harness.call(), "held");
  harness.redirector.state = "serving";
  assert.deepEqual(harness.endHold(), ["admit"]);
});
