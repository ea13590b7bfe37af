import assert from "node:assert/strict";
import { test } from "node:test";
import { copyOf } from "../../platform/base/index.js";
import { ErrContextCanceled, EtcdError } from "../../proto/errors/index.js";
import {
  CallBatchReader,
  CallFlag,
  CallKind,
  MetadataTag,
  ReplyBatchWriter,
  ReplyKind,
} from "../../platform/native/index.js";
import { type Call, CallClient } from "./call-client.js";

interface Sent {
  readonly id: number;
  readonly kind: number;
  readonly method: number;
  readonly flags: number;
  readonly message: string;
  readonly token: string | undefined;
}

/** A fake main thread that records the batches it receives. */
class FakeMain {
  readonly batches: Sent[][] = [];
  readonly #arrived: (() => void)[] = [];

  submit = (bytes: Uint8Array, length: number): void => {
    const reader = new CallBatchReader();
    reader.reset(bytes, length);
    const batch: Sent[] = [];
    while (reader.next()) {
      const message = Buffer.from(copyOf(bytes, reader.messageStart, reader.messageEnd)).toString();
      const value = reader.metadata(MetadataTag.Token);
      const token = value && Buffer.from(value).toString();
      batch.push({ id: reader.callId, kind: reader.kind, method: reader.method, flags: reader.flags, message, token });
    }
    this.batches.push(batch);
    for (const resolve of this.#arrived.splice(0)) resolve();
  };

  next(): Promise<void> {
    return new Promise((resolve) => this.#arrived.push(resolve));
  }
}

const call = (message: string, token?: string): Call => ({
  method: 3,
  flags: 2,
  metadata: token === undefined ? [] : [{ tag: MetadataTag.Token, value: Buffer.from(token) }],
  message: Buffer.from(message),
});

test("sends the calls of one event loop iteration in one batch, with distinct IDs", async () => {
  const main = new FakeMain();
  const client = new CallClient(main.submit, { callsMax: 10 });
  const [one, two] = [client.start(call("one")), client.start(call("longer", "token"))];
  await main.next();
  assert.equal(main.batches.length, 1);
  assert.deepEqual(
    main.batches[0]!.map(({ kind, method, flags, message, token }) => ({ kind, method, flags, message, token })),
    [
      { kind: CallKind.Call, method: 3, flags: 2, message: "one", token: undefined },
      { kind: CallKind.Call, method: 3, flags: 2, message: "longer", token: "token" },
    ],
  );
  assert.deepEqual(
    main.batches[0]!.map(({ id }) => id),
    [one.id, two.id],
  );
  assert.ok(one.id > 0x8000_0000 && two.id < 0xffff_ffff);
  const replies = new ReplyBatchWriter();
  replies.status(two.id, 5, "not hére");
  replies.message(7, ReplyKind.MessageAndEnd, Buffer.from("another's"));
  replies.message(one.id, ReplyKind.MessageAndEnd, Buffer.from("fine"));
  client.receive(replies.bytes, 0, replies.length);
  assert.equal(Buffer.from(await one.reply).toString(), "fine");
  await assert.rejects(
    two.reply,
    (error) => error instanceof EtcdError && error.code === 5 && error.message === "not hére",
  );
  assert.equal(client.inFlightCount, 0);
});

test("reports a canceled call to the main thread and settles it once", async () => {
  const main = new FakeMain();
  const client = new CallClient(main.submit, { callsMax: 10 });
  const { id, reply } = client.start(call("slow"));
  await main.next();
  client.cancel(id, new ErrContextCanceled());
  client.cancel(id, new ErrContextCanceled());
  await assert.rejects(reply, ErrContextCanceled);
  await main.next();
  assert.deepEqual(
    main.batches[1]!.map(({ id: canceled, kind }) => [canceled, kind]),
    [[id, CallKind.Cancel]],
  );
});

test("rejects calls over the limit, except the member's own, and after close", async () => {
  const main = new FakeMain();
  const client = new CallClient(main.submit, { callsMax: 2 });
  const tooMany = { message: "etcdserver: too many requests" };
  client.start(call("a")).reply.catch(() => {});
  const canceled = client.start(call("b"));
  assert.throws(() => client.start(call("c")), tooMany);
  const own = client.start({ ...call("own"), flags: CallFlag.Root });
  client.cancel(canceled.id, new ErrContextCanceled());
  await assert.rejects(canceled.reply, ErrContextCanceled);
  const last = client.start(call("d"));
  client.close();
  for (const { reply } of [own, last]) await assert.rejects(reply, { message: "etcdserver: server stopped" });
  assert.throws(() => client.start(call("e")), { message: "etcdserver: server stopped" });
});

test("delivers a stream's messages in order, and its end once", async () => {
  const main = new FakeMain();
  const client = new CallClient(main.submit, { callsMax: 10 });
  const events: string[] = [];
  const stream = client.open(call(""), {
    message: (bytes, wantsWritable) => events.push(`${Buffer.from(bytes).toString()}${wantsWritable ? " asks" : ""}`),
    end: (error) => events.push(error === undefined ? "end" : `end ${error.code} ${error.message}`),
  });
  stream.send(Buffer.from("one"));
  stream.halfClose();
  await main.next();
  stream.writable();
  await main.next();
  const kinds = main.batches.flat().map(({ id, kind, method, message }) => [id, kind, method, message]);
  assert.deepEqual(kinds, [
    [stream.id, CallKind.Call, 3, ""],
    [stream.id, CallKind.Message, 3, "one"],
    [stream.id, CallKind.HalfClose, 3, ""],
    [stream.id, CallKind.Writable, 3, ""],
  ]);
  const replies = new ReplyBatchWriter();
  replies.message(stream.id, ReplyKind.Message, Buffer.from("a"));
  replies.finish(replies.begin(stream.id, ReplyKind.Message, 0), true);
  replies.message(stream.id, ReplyKind.Part, Buffer.from("dropped"));
  replies.dropParts(stream.id);
  for (const part of ["b", "c"]) replies.message(stream.id, ReplyKind.Part, Buffer.from(part));
  replies.message(stream.id, ReplyKind.Message, Buffer.from("before"));
  replies.message(stream.id, ReplyKind.LastPart, Buffer.from("d"));
  replies.status(stream.id, 11, "over");
  client.receive(replies.bytes, 0, replies.length);
  stream.cancel(new ErrContextCanceled());
  assert.deepEqual(events, ["a", " asks", "before", "bcd", "end 11 over"]);
  const nextBatch = async (): Promise<unknown[]> => {
    await main.next();
    return main.batches.at(-1)!.map(({ id, kind, method }) => [id, kind, method]);
  };
  assert.deepEqual(await nextBatch(), [[stream.id, CallKind.Cancel, 3]]);
  replies.clear();
  replies.message(stream.id, ReplyKind.Message, Buffer.from("late"));
  replies.message(stream.id, ReplyKind.Message, Buffer.from("late, and more to come"), true);
  client.receive(replies.bytes, 0, replies.length);
  assert.deepEqual(await nextBatch(), [[stream.id, CallKind.Cancel, 0]]);
});

test("sends large messages immediately", async () => {
  const main = new FakeMain();
  const client = new CallClient(main.submit, { callsMax: 10 });
  client.start(call("x".repeat(2 << 20))).reply.catch(() => {});
  assert.equal(main.batches[0]![0]!.message.length, 2 << 20);
  client.start(call("small")).reply.catch(() => {});
  await main.next();
  assert.deepEqual(
    main.batches.map((batch) => batch.length),
    [1, 1],
  );
  client.close();
});

test("exempts internal calls from the metrics and the call limit", async () => {
  const main = new FakeMain();
  let started = 0;
  const counter = { started: () => void started++, received: () => {}, sent: () => {}, ended: () => {} };
  const client = new CallClient(main.submit, { callsMax: 1, counter });
  const internal = { ...call("internal"), isInternal: true, connectionId: 9 } as const;
  const own = [client.start(internal), client.start(internal)];
  const clientCall = client.start(call("theirs"));
  assert.throws(() => client.start(call("theirs")), { message: "etcdserver: too many requests" });
  assert.equal(started, 1);
  for (const { id, reply } of [...own, clientCall]) {
    client.cancel(id, new ErrContextCanceled());
    await assert.rejects(reply);
  }
  const { id, reply } = client.start(call("theirs"));
  client.cancel(id, new ErrContextCanceled());
  await assert.rejects(reply);
});

test("the parts of a message count until it is complete, discarded or canceled", () => {
  let buffered = 0;
  const client = new CallClient(new FakeMain().submit, { callsMax: 1, onBuffered: (bytes) => (buffered += bytes) });
  const stream = client.open(call(""), { message: () => {}, end: () => {} });
  const bufferedAfter = (write: (replies: ReplyBatchWriter) => void): number => {
    const replies = new ReplyBatchWriter();
    write(replies);
    client.receive(replies.bytes, 0, replies.length);
    return buffered;
  };
  const receive = (kind: ReplyKind): number =>
    bufferedAfter((replies) => replies.message(stream.id, kind, Buffer.alloc(10)));
  assert.deepEqual([ReplyKind.Part, ReplyKind.Part, ReplyKind.LastPart, ReplyKind.Part].map(receive), [10, 20, 0, 10]);
  assert.equal(
    bufferedAfter((replies) => replies.dropParts(stream.id)),
    0,
  );
  assert.equal(receive(ReplyKind.Part), 10);
  stream.cancel(new ErrContextCanceled());
  assert.equal(buffered, 0);
});
