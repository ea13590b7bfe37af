/**
 * Compares, frame by frame, how a real etcd and etcd-ts respond to HTTP/2 protocol violations. Where they differ, both
 * outcomes are listed. There are two main differences. Go's library closes a broken connection silently, while etcd-ts
 * sends GOAWAY with the reason, as RFC 9113 §5.4.1 recommends. Go also ignores some violations that RFC 9113 defines as
 * connection errors.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import {
  errorCodes,
  etcdBinaries,
  frame,
  FrameFlag,
  FrameKind,
  hangMs,
  hpackField,
  ourCommand,
  RawHttp2,
  rawFrame,
  requestBlock,
  setting,
  uint32,
} from "../support/index.js";
import { startPair, type PairMember } from "./pair.js";

const rangePath = "/etcdserverpb.KV/Range";
const watchPath = "/etcdserverpb.Watch/Watch";
const { Data, Headers, Priority, RstStream, Settings, PushPromise, Ping, Goaway, WindowUpdate, Continuation } =
  FrameKind;
const body = frame(Buffer.from("\n\u0001a"));
const block = requestBlock(rangePath);
const endOfStream = FrameFlag.EndStream;

const open = (stream: number, path = rangePath): Buffer =>
  rawFrame(Headers, FrameFlag.EndHeaders, stream, requestBlock(path));
const call = (stream: number): Buffer => Buffer.concat([open(stream), rawFrame(Data, endOfStream, stream, body)]);
const blockOf = (stream: number, bytes: Buffer): Buffer => rawFrame(Headers, FrameFlag.EndHeaders, stream, bytes);
const withField = (name: string, value: string): Buffer =>
  blockOf(1, Buffer.concat([requestBlock(rangePath), hpackField(name, value)]));

const responded = (stream: number): string => `HEADERS ${stream}, DATA ${stream}, end ${stream}`;
const goaway = (code: string): string => `GOAWAY ${code}, closed`;
const reset = (stream: number, code: string): string => `RST_STREAM ${stream} ${code}`;
const protocol = "PROTOCOL_ERROR";
/** SETTINGS_MAX_CONCURRENT_STREAMS (RFC 9113 §6.5.2). */
const maxConcurrentStreams = 3;
/** --max-concurrent-streams of both members. */
const streamsMax = 8;

interface Case {
  readonly name: string;
  readonly frames: readonly Buffer[];
  readonly etcd: string;
  /** etcd's outcome if it responds to the call before it reads the offending frame. */
  readonly etcdLate?: string;
  readonly ours: string;
}

const same = (name: string, outcome: string, ...frames: Buffer[]): Case => ({
  name,
  frames,
  etcd: outcome,
  ours: outcome,
});
/** A case in which both servers close the connection, but only etcd-ts sends GOAWAY. */
const closed = (name: string, code: string, ...frames: Buffer[]): Case => ({
  name,
  frames,
  etcd: "closed",
  ours: goaway(code),
});
/** A case that Go's server ignores. */
const ignoredByGo = (name: string, ours: string, ...frames: Buffer[]): Case => ({ name, frames, etcd: "open", ours });

const streams: readonly Case[] = [
  same(
    "one stream more than --max-concurrent-streams",
    `${reset(2 * streamsMax + 1, "REFUSED_STREAM")}, open`,
    ...Array.from({ length: streamsMax + 1 }, (_, i) => open(2 * i + 1, watchPath)),
  ),
  closed("HEADERS on stream 0", protocol, open(0)),
  same("HEADERS on an even stream", goaway(protocol), open(2)),
  same("decreasing stream IDs", goaway(protocol), open(5, watchPath), open(3)),
  closed("DATA on stream 0", protocol, rawFrame(Data, 0, 0, body)),
  ignoredByGo("DATA on an idle stream", goaway(protocol), rawFrame(Data, 0, 1, body)),
  same(
    "DATA after the end of the stream",
    `${reset(1, "STREAM_CLOSED")}, open`,
    open(1, watchPath),
    rawFrame(Data, endOfStream, 1),
    rawFrame(Data, 0, 1, body),
  ),
  ignoredByGo("RST_STREAM on an idle stream", goaway(protocol), rawFrame(RstStream, 0, 1, uint32(8))),
  closed("RST_STREAM on stream 0", protocol, rawFrame(RstStream, 0, 0, uint32(8))),
  closed("RST_STREAM of 3 bytes", "FRAME_SIZE_ERROR", open(1, watchPath), rawFrame(RstStream, 0, 1, Buffer.alloc(3))),
  same(
    "a reset, and a call after it",
    `${responded(3)}, open`,
    open(1, watchPath),
    rawFrame(RstStream, 0, 1, uint32(8)),
    call(3),
  ),
  // Go's server does not support request trailers. Under RFC 9113 §8.1, the first case is a stream error and the second
  // is valid.
  {
    name: "HEADERS again on an open stream",
    frames: [open(1, watchPath), open(1, watchPath)],
    etcd: goaway(protocol),
    ours: `${reset(1, protocol)}, open`,
  },
  {
    name: "trailers of a request",
    frames: [
      open(1),
      rawFrame(Data, 0, 1, body),
      rawFrame(Headers, FrameFlag.EndHeaders | endOfStream, 1, hpackField("x", "y")),
    ],
    etcd: goaway(protocol),
    etcdLate: `${responded(1)}, ${reset(1, "NO_ERROR")}, ${goaway(protocol)}`,
    ours: `${responded(1)}, open`,
  },
  {
    name: "a thousand empty DATA frames before the message",
    frames: [
      open(1),
      ...Array.from({ length: 1000 }, () => rawFrame(Data, 0, 1)),
      rawFrame(Data, endOfStream, 1, body),
    ],
    etcd: `${responded(1)}, open`,
    etcdLate: `${responded(1)}, ${reset(1, "NO_ERROR")}, open`,
    ours: `${responded(1)}, open`,
  },
  closed("padding longer than its frame", protocol, open(1, watchPath), rawFrame(Data, 8, 1, Buffer.of(9, 1, 2))),
  closed("padding without a length", "FRAME_SIZE_ERROR", open(1, watchPath), rawFrame(Data, 8, 1)),
  same(
    "padding",
    `${responded(1)}, open`,
    open(1),
    rawFrame(Data, FrameFlag.Padded | endOfStream, 1, Buffer.concat([Buffer.of(3), body, Buffer.alloc(3)])),
  ),
];

const connection: readonly Case[] = [
  closed("a frame longer than allowed", "FRAME_SIZE_ERROR", rawFrame(Data, 0, 1, Buffer.alloc(0), 16_385)),
  same("a frame of an unknown kind", `${responded(1)}, open`, rawFrame(0x77, 0, 1, Buffer.alloc(20)), call(1)),
  ignoredByGo("WINDOW_UPDATE on an idle stream", goaway(protocol), rawFrame(WindowUpdate, 0, 1, uint32(5))),
  closed("WINDOW_UPDATE of 0", protocol, rawFrame(WindowUpdate, 0, 0, uint32(0))),
  same(
    "WINDOW_UPDATE of 0 on a stream",
    `${reset(1, protocol)}, open`,
    open(1, watchPath),
    rawFrame(WindowUpdate, 0, 1, uint32(0)),
  ),
  closed("WINDOW_UPDATE of 5 bytes", "FRAME_SIZE_ERROR", rawFrame(WindowUpdate, 0, 0, Buffer.alloc(5))),
  ignoredByGo("a window too large", goaway("FLOW_CONTROL_ERROR"), rawFrame(WindowUpdate, 0, 0, uint32(0x7fff_ffff))),
  ignoredByGo(
    "a stream's window too large",
    `${reset(1, "FLOW_CONTROL_ERROR")}, open`,
    open(1, watchPath),
    rawFrame(WindowUpdate, 0, 1, uint32(0x7fff_ffff)),
  ),
  closed("SETTINGS on a stream", protocol, rawFrame(Settings, 0, 1)),
  closed("SETTINGS of 5 bytes", "FRAME_SIZE_ERROR", rawFrame(Settings, 0, 0, Buffer.alloc(5))),
  closed("a SETTINGS acknowledgment with a payload", "FRAME_SIZE_ERROR", rawFrame(Settings, 1, 0, Buffer.alloc(6))),
  closed("INITIAL_WINDOW_SIZE of 2^31", "FLOW_CONTROL_ERROR", rawFrame(Settings, 0, 0, setting(4, 0x8000_0000))),
  ignoredByGo("MAX_FRAME_SIZE of 100", goaway(protocol), rawFrame(Settings, 0, 0, setting(5, 100))),
  ignoredByGo("ENABLE_PUSH of 2", goaway(protocol), rawFrame(Settings, 0, 0, setting(2, 2))),
  same("an unknown setting", `${responded(1)}, open`, rawFrame(Settings, 0, 0, setting(99, 2)), call(1)),
  closed("PING of 7 bytes", "FRAME_SIZE_ERROR", rawFrame(Ping, 0, 0, Buffer.alloc(7))),
  closed("PING on a stream", protocol, rawFrame(Ping, 0, 1, Buffer.alloc(8))),
  same(
    "too many PINGs",
    goaway("ENHANCE_YOUR_CALM"),
    ...Array.from({ length: 6 }, () => rawFrame(Ping, 0, 0, Buffer.alloc(8))),
  ),
  closed("PRIORITY on stream 0", protocol, rawFrame(Priority, 0, 0, Buffer.alloc(5))),
  // RFC 9113 §6.3 defines this as a stream error.
  {
    name: "PRIORITY of 4 bytes",
    frames: [rawFrame(Priority, 0, 1, Buffer.alloc(4))],
    etcd: "closed",
    ours: `${reset(1, "FRAME_SIZE_ERROR")}, open`,
  },
  ignoredByGo(
    "a stream that depends on itself",
    `${reset(1, protocol)}, open`,
    rawFrame(Priority, 0, 1, Buffer.of(0, 0, 0, 1, 1)),
  ),
  ignoredByGo("PUSH_PROMISE", goaway(protocol), rawFrame(PushPromise, 0, 1, Buffer.alloc(8))),
  closed("GOAWAY on a stream", protocol, rawFrame(Goaway, 0, 1, Buffer.alloc(8))),
  same("GOAWAY, and a call after it", `${responded(1)}, open`, rawFrame(Goaway, 0, 0, Buffer.alloc(8)), call(1)),
];

const headerBlocks: readonly Case[] = [
  closed("CONTINUATION alone", protocol, rawFrame(Continuation, 4, 1, Buffer.alloc(3))),
  closed("an interrupted header block", protocol, rawFrame(Headers, 0, 1, block), call(3)),
  closed("a header block continued on another stream", protocol, rawFrame(Headers, 0, 1, block), rawFrame(9, 4, 3)),
  same(
    "a header block split across CONTINUATION",
    `${responded(1)}, open`,
    rawFrame(Headers, 0, 1, block.subarray(0, 10)),
    rawFrame(Continuation, FrameFlag.EndHeaders, 1, block.subarray(10)),
    rawFrame(Data, endOfStream, 1, body),
  ),
  closed("HPACK: index 0", "COMPRESSION_ERROR", blockOf(1, Buffer.of(0x80))),
  closed("HPACK: an index beyond the table", "COMPRESSION_ERROR", blockOf(1, Buffer.of(0xff, 0x20))),
  closed("HPACK: a truncated field", "COMPRESSION_ERROR", blockOf(1, Buffer.of(0x40, 5, 0x61))),
  closed("HPACK: a table larger than allowed", "COMPRESSION_ERROR", blockOf(1, Buffer.of(0x3f, 0xe2, 0x7f))),
  ...[
    same("an uppercase header name", "", withField("X-A", "b")),
    same("a header value with a newline", "", withField("a", "b\n")),
    same("a Connection header", "", withField("connection", "close")),
    same("an unknown pseudo-header", "", withField(":x", "b")),
    same("a pseudo-header after regular headers", "", blockOf(1, Buffer.concat([hpackField("a", "b"), block]))),
  ].map(({ name, frames }) => same(name, `${reset(1, protocol)}, ${responded(3)}, open`, ...frames, call(3))),
];

const mark = Buffer.from("the end ");

/** Describes the frames received so far and the state of the connection. */
function outcomeOf(client: RawHttp2): string {
  const words: string[] = [];
  for (const { kind, flags, stream, payload } of client.frames) {
    const code = (at: number): string => errorCodes[payload.readUInt32BE(at)] ?? "?";
    if (kind === Goaway) words.push(`GOAWAY ${code(4)}`);
    else if (kind === RstStream) words.push(`RST_STREAM ${stream} ${code(0)}`);
    else if (kind === Headers) words.push(`${(flags & endOfStream) !== 0 ? "end" : "HEADERS"} ${stream}`);
    else if (kind === Data) words.push(`DATA ${stream}`);
  }
  const isOpen = client.frames.some(({ kind, payload }) => kind === Ping && payload.equals(mark));
  if (client.closed) words.push("closed");
  else if (isOpen) words.push("open");
  return words.join(", ");
}

/** Sends the frames and waits for one of the expected outcomes. On timeout, returns the outcome so far. */
async function observe(port: number, frames: readonly Buffer[], ...expected: readonly string[]): Promise<string> {
  const client = new RawHttp2(port);
  await client.until(() => client.frames.some(({ kind }) => kind === Settings));
  client.send(...frames, rawFrame(Ping, 0, 0, mark));
  const timer = setTimeout(() => client.destroy(), hangMs);
  await client.until(() => expected.includes(outcomeOf(client)));
  clearTimeout(timer);
  const outcome = outcomeOf(client);
  client.destroy();
  return outcome;
}

/** Returns the value of setting `id` in the server's first SETTINGS frame, or undefined if it is absent. */
async function settingOf(port: number, id: number): Promise<number | undefined> {
  const client = new RawHttp2(port);
  await client.until(() => client.closed || client.frames.some(({ kind }) => kind === Settings));
  client.destroy();
  const { payload } = client.frames.find(({ kind }) => kind === Settings) ?? { payload: Buffer.alloc(0) };
  const entries = Array.from({ length: payload.length / 6 }, (_, i) => payload.subarray(6 * i));
  return entries.find((entry) => entry.readUInt16BE(0) === id)?.readUInt32BE(2);
}

const cache = await etcdBinaries();

describe("HTTP/2 protocol violations", { skip: cache.kind === "skipped" ? cache.reason : false }, () => {
  let pair: { etcd: PairMember; ours: PairMember; stop: () => Promise<void> };
  before(async () => {
    if (cache.kind === "ready") {
      const flags = [`--max-concurrent-streams=${streamsMax}`];
      pair = await startPair(cache.binaries.etcd, ourCommand(), flags);
    }
  });
  after(() => pair.stop());
  test("--max-concurrent-streams is advertised to clients", async () => {
    for (const { name, member } of [pair.etcd, pair.ours])
      assert.equal(await settingOf(member.port, maxConcurrentStreams), streamsMax, name);
  });
  for (const { name, frames, etcd, ours, etcdLate = etcd } of [...streams, ...connection, ...headerBlocks]) {
    test(name, async () => {
      const [theirs, our] = await Promise.all([
        observe(pair.etcd.member.port, frames, etcd, etcdLate),
        observe(pair.ours.member.port, frames, ours),
      ]);
      assert.deepEqual({ etcd: theirs, ours: our }, { etcd: theirs === etcdLate ? etcdLate : etcd, ours });
    });
  }
});
