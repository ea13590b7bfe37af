/**
 * A server with the threads of a member, its edge and its WAL, but without validation, Raft, MVCC or a database. It
 * writes each batch of requests to the WAL, and sends empty responses once that is durable.
 *
 * It reads --data-dir and --listen-client-urls, and ignores etcd's other flags. With --one-thread, the main thread
 * responds itself, instead of a worker that takes the place of the apply thread.
 */
import { once } from "node:events";
import { parseArgs } from "node:util";
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";
import { EntryBatch, EntryType } from "../../../src/platform/base/index.js";
import {
  CallBatchReader,
  CallKind,
  InboxBuffer,
  Mailbox,
  mailboxPrefixBytes,
  MethodKind,
  replyBatch,
  ReplyBatchWriter,
  ReplyKind,
  scheduleWorkersAsBatch,
  startEdge,
} from "../../../src/platform/native/index.js";
import { Wal } from "../../../src/storage/wal/index.js";

const mailboxBytes = 64 << 20;
const emptyMessage = new Uint8Array(0);
const inbox = new InboxBuffer();
const calls = new CallBatchReader();
const replies = new ReplyBatchWriter();

/** Responds to the calls in `bytes[start, end)`. */
function respond(bytes: Uint8Array, start: number, end: number): void {
  for (calls.reset(bytes, end, start); calls.next();) {
    if (calls.kind === CallKind.Call) replies.message(calls.callId, ReplyKind.MessageAndEnd, emptyMessage);
  }
  replyBatch(replies.bytes, replies.length);
  replies.clear();
}

function runWorker(mailbox: Mailbox): void {
  const receive = (into: Uint8Array): number => mailbox.receive(into);
  mailbox.onWake(() => {
    for (let length = inbox.receive(receive); length > 0; length = inbox.receive(receive)) {
      const { bytes } = inbox;
      // Call records are padded to 8 bytes, so the messages need no padding of their own.
      for (let at = 0; at < length;) {
        const start = at + mailboxPrefixBytes;
        at = start + (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24));
        respond(bytes, start, at);
      }
    }
  });
  parentPort!.postMessage("ready");
}

async function startWorker(): Promise<Mailbox> {
  const mailbox = new Mailbox(mailboxBytes);
  await once(new Worker(new URL(import.meta.url), { workerData: mailbox.handle }), "message");
  return mailbox;
}

async function serve(dir: string, url: URL, toWorker: Mailbox | null): Promise<void> {
  const pending: Uint8Array[] = [];
  let lastIndex = 0;
  const onDurable = (index: number): void => {
    while (pending.length > lastIndex - index) {
      const batch = pending.shift()!;
      if (toWorker === null) respond(batch, 0, batch.length);
      else if (!toWorker.send(batch, batch.length)) throw new Error("the worker's mailbox is full");
    }
  };
  const onFatal = (error: Error): never => {
    throw error;
  };
  const wal = await Wal.create({ dir, onDurable, onFatal }, emptyMessage);
  const drain = (into: Uint8Array): number => edge.drain(into);
  const edge = startEdge(
    {
      listeners: [{ address: { host: url.hostname, port: Number(url.port) }, grpc: true }],
      methods: ["Put", "Range"].map((name) => ({ path: `/etcdserverpb.KV/${name}`, kind: MethodKind.Unary })),
      receiveBytesMax: 2 << 20,
      maxConcurrentStreams: 2 ** 32 - 1,
    },
    () => {
      for (let length = inbox.receive(drain); length > 0; length = inbox.receive(drain)) {
        const data = Buffer.from(inbox.bytes.subarray(0, length));
        pending.push(data);
        const batch = EntryBatch.single({ term: 1, index: ++lastIndex, type: EntryType.Normal, data });
        wal.append({ batches: [batch], hardState: null, token: lastIndex });
      }
    },
  );
  // The bench waits for these lines of etcd's log.
  console.error("ready to serve client requests\nserving client traffic insecurely");
}

if (isMainThread) {
  scheduleWorkersAsBatch();
  const options = { "data-dir": { type: "string" }, "listen-client-urls": { type: "string" } } as const;
  const { values } = parseArgs({ options, strict: false });
  const toWorker = values["one-thread"] === true ? null : await startWorker();
  await serve(String(values["data-dir"]), new URL(String(values["listen-client-urls"])), toWorker);
} else runWorker(Mailbox.attach(workerData as number));
