/**
 * Sends random handshakes, frames and messages to a member's three TLS listeners: client, peer and metrics. Valid
 * requests must still be served during the run, and afterwards the member must not have leaked sockets or memory. Each
 * attack has its own seed, so that it can be repeated alone.
 */
import { request } from "node:https";
import { connect as connectPlainly, type Socket } from "node:net";
import { join } from "node:path";
import { Duplex } from "node:stream";
import { connect, type ConnectionOptions } from "node:tls";
import * as proto from "../../src/proto/index.js";
import { CertificateAuthority, type KeyPair } from "../../src/platform/tls/authority.test-support.js";
import {
  FrameFlag,
  FrameKind,
  frame,
  freePorts,
  hangMs,
  hpackField,
  Member,
  ourCommand,
  anonymousMemoryBytes,
  Prng,
  rawFrame,
  requestBlock,
  setting,
  socketCount,
  temporaryDir,
  until,
} from "../support/index.js";
import { corrupted, randomMessage } from "./proto-cases.js";

/** Number of concurrent attacks. */
const concurrency = 16;
/** Number of attacks between two checks that the member still responds. */
const attacksBetweenChecks = 200;
/** Maximum growth of the member's private memory between the warm-up of a long run and its end. */
const growthBytesMax = 100 * 2 ** 20;

const listeners = ["client", "peer", "metrics"] as const;
type Listener = (typeof listeners)[number];
/** The path of the valid request that is sent to each listener. */
const paths: Readonly<Record<Listener, string>> = { client: "/version", peer: "/version", metrics: "/metrics" };

/** RPCs to fuzz. They change nothing that the checks depend on. */
const calls: readonly (readonly [string, proto.MessageDescriptor])[] = [
  ["KV/Range", proto.RangeRequestDescriptor],
  ["KV/Put", proto.PutRequestDescriptor],
  ["KV/DeleteRange", proto.DeleteRangeRequestDescriptor],
  ["KV/Txn", proto.TxnRequestDescriptor],
  ["Watch/Watch", proto.WatchRequestDescriptor],
  ["Lease/LeaseGrant", proto.LeaseGrantRequestDescriptor],
  ["Lease/LeaseKeepAlive", proto.LeaseKeepAliveRequestDescriptor],
  ["Auth/Authenticate", proto.AuthenticateRequestDescriptor],
  ["Maintenance/Status", proto.StatusRequestDescriptor],
];

const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
const http1Requests = [
  "GET /version HTTP/1.1\r\nHost: a\r\n\r\n",
  "GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n",
  'POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: 14\r\n\r\n{"key":"YQ=="}',
  'POST /v3/watch HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n22\r\n{"create_request":{"key":"YQ=="}}\r\n\r\n0\r\n\r\n',
  "GET /raft/stream/msgapp/1 HTTP/1.1\r\nHost: a\r\nX-Server-From: 1\r\nX-Raft-To: 1\r\n\r\n",
  "POST /raft HTTP/1.1\r\nHost: a\r\nX-Etcd-Cluster-ID: 1\r\nContent-Length: 4\r\n\r\nraft",
  "GET /members HTTP/1.1\r\nHost: a\r\n\r\n",
] as const;

/** A connection that can corrupt the bytes written to it. */
class CorruptingStream extends Duplex {
  readonly #socket: Socket;
  readonly #corrupt: (bytes: Buffer) => Buffer;

  constructor(socket: Socket, corrupt: (bytes: Buffer) => Buffer) {
    super();
    this.#socket = socket;
    this.#corrupt = corrupt;
    socket.on("data", (chunk: Buffer) => this.push(chunk));
    socket.on("end", () => this.push(null));
    socket.on("close", () => this.destroy());
  }

  override _read(): void {}

  override _write(chunk: Buffer, _: BufferEncoding, done: () => void): void {
    this.#socket.write(this.#corrupt(chunk), () => done());
  }

  override _final(done: () => void): void {
    this.#socket.end(done);
  }

  override _destroy(_: Error | null, done: (error: null) => void): void {
    this.#socket.destroy();
    done(null);
  }
}

/** Returns HTTP/2 frames: valid gRPC and JSON requests, mixed with frames that no client would send. */
function randomHttp2Frames(prng: Prng): Buffer {
  const parts = [
    preface,
    rawFrame(FrameKind.Settings, 0, 0, prng.oneIn(4) ? setting(prng.below(8), prng.uint32()) : undefined),
  ];
  for (let stream = 1, count = prng.between(1, 12); count > 0; count--) {
    if (prng.oneIn(3)) {
      parts.push(rawFrame(prng.below(11), prng.below(256), prng.below(stream + 3), prng.bytes(prng.below(40))));
      continue;
    }
    const [call, descriptor] = prng.pick(calls);
    const isJson = prng.oneIn(3);
    const json = [hpackField(":path", "/v3/kv/range"), hpackField("content-type", "application/json")];
    const block = isJson ? Buffer.concat([Buffer.of(0x83, 0x87), ...json]) : requestBlock(`/etcdserverpb.${call}`);
    const message = randomMessage(prng, descriptor);
    const body = isJson ? Buffer.from('{"key":"YQ=="}') : frame(prng.oneIn(3) ? corrupted(prng, message) : message);
    parts.push(rawFrame(FrameKind.Headers, FrameFlag.EndHeaders, stream, block));
    parts.push(rawFrame(FrameKind.Data, prng.oneIn(5) ? 0 : FrameFlag.EndStream, stream, body));
    stream += 2;
  }
  const bytes = Buffer.concat(parts);
  return prng.oneIn(3) ? corrupted(prng, bytes) : bytes;
}

function randomHttp1Requests(prng: Prng): Buffer {
  const bytes = Buffer.from(Array.from({ length: prng.between(1, 3) }, () => prng.pick(http1Requests)).join(""));
  return prng.oneIn(2) ? corrupted(prng, bytes) : bytes;
}

/** Returns random data with roughly valid TLS record headers. */
function randomTlsRecords(prng: Prng): Buffer {
  const record = (): Buffer => {
    const body = prng.bytes(prng.below(prng.oneIn(10) ? 20_000 : 200));
    const head = Buffer.from([prng.oneIn(3) ? prng.below(256) : prng.between(20, 24), 3, prng.below(5), 0, 0]);
    head.writeUInt16BE(prng.oneIn(4) ? prng.below(65_536) : body.length, 3);
    return Buffer.concat([head, body]);
  };
  return Buffer.concat(Array.from({ length: prng.between(1, 4) }, record));
}

/** Fuzzes a member that has TLS on all of its listeners. */
export class TlsFuzz {
  readonly #seed: number;
  readonly #member: Member;
  readonly #ports: Readonly<Record<Listener, number>>;
  readonly #authority: CertificateAuthority;
  readonly #client: KeyPair;
  readonly #remove: () => Promise<void>;
  attacks = 0;

  private constructor(
    seed: number,
    member: Member,
    ports: Readonly<Record<Listener, number>>,
    pki: { readonly authority: CertificateAuthority; readonly client: KeyPair },
    remove: () => Promise<void>,
  ) {
    this.#seed = seed;
    this.#member = member;
    this.#ports = ports;
    this.#authority = pki.authority;
    this.#client = pki.client;
    this.#remove = remove;
  }

  static async start(seed: number): Promise<TlsFuzz> {
    const dir = await temporaryDir();
    const authority = new CertificateAuthority(join(dir.path, "pki"));
    const [own, client] = [authority.issue("member"), authority.issue("client")];
    const [clientPort = 0, peer = 0, metrics = 0] = await freePorts(3);
    const peerUrl = `https://127.0.0.1:${peer}`;
    const files = (prefix: string): string[] => [
      `--${prefix}cert-file=${own.certFile}`,
      `--${prefix}key-file=${own.keyFile}`,
      `--${prefix}trusted-ca-file=${authority.certFile}`,
      `--${prefix}client-cert-auth`,
    ];
    const member = await Member.start({
      command: ourCommand(),
      dataDir: join(dir.path, "data"),
      clientPort,
      peerPort: peer,
      advertisePeerUrl: peerUrl,
      flags: [
        `--listen-client-urls=https://127.0.0.1:${clientPort}`,
        `--listen-peer-urls=${peerUrl}`,
        `--listen-metrics-urls=https://127.0.0.1:${metrics}`,
        ...files(""),
        ...files("peer-"),
      ],
    });
    return new TlsFuzz(seed, member, { client: clientPort, peer, metrics }, { authority, client }, dir.remove);
  }

  /** Attacks until `isOver` returns true. Throws if the member stops responding, exits, or leaks sockets or memory. */
  async run(isOver: () => boolean): Promise<void> {
    await this.#checkListeners();
    const { pid } = this.#member;
    const sockets = socketCount(pid);
    let memory = Number.POSITIVE_INFINITY;
    while (!isOver()) {
      const last = this.attacks + attacksBetweenChecks;
      const attack = async (): Promise<void> => {
        while (this.attacks < last) await this.#attack(new Prng(this.#seed * 1_000_003 + this.attacks++));
      };
      await Promise.all(Array.from({ length: concurrency }, attack));
      await this.#checkListeners();
      // Take the baseline after warm-up, when all code paths have run and reusable buffers are allocated.
      if (this.attacks === 25 * attacksBetweenChecks) memory = anonymousMemoryBytes(pid);
    }
    await until(() => socketCount(pid) <= sockets, "the member's sockets are closed");
    const grown = anonymousMemoryBytes(pid) - memory;
    if (grown > growthBytesMax) throw new Error(`SEED=${this.#seed}: the member's memory grew by ${grown} bytes`);
  }

  async stop(): Promise<void> {
    await this.#member.kill();
    await this.#remove();
  }

  /** Sends a valid request to each listener, and throws unless it succeeds. */
  async #checkListeners(): Promise<void> {
    for (const listener of listeners) {
      const options = { ...this.#options(listener), path: paths[listener], agent: false, timeout: hangMs };
      const status = await new Promise<number | string>((resolve) => {
        const outgoing = request(options, (response) => {
          response.resume();
          response.on("end", () => resolve(response.statusCode ?? 0));
        });
        outgoing.on("error", (error) => resolve(error.message));
        outgoing.on("timeout", () => outgoing.destroy(new Error("no response")));
        outgoing.end();
      });
      if (status === 200) continue;
      const log = this.#member.log.slice(-10).join("\n");
      throw new Error(`SEED=${this.#seed}, after ${this.attacks} attacks: the ${listener} listener: ${status}\n${log}`);
    }
  }

  #options(listener: Listener): ConnectionOptions {
    const { certificate: cert, key } = this.#client;
    return { host: "127.0.0.1", port: this.#ports[listener], ca: this.#authority.certificate, cert, key };
  }

  async #attack(prng: Prng): Promise<void> {
    const listener = prng.pick(listeners);
    const socket = connectPlainly(this.#ports[listener], "127.0.0.1");
    socket.on("error", () => {});
    const kind = prng.weighted({ records: 2, handshake: 5, frames: 5, text: 3 });
    if (kind === "records") {
      socket.write(prng.oneIn(4) ? randomHttp1Requests(prng) : randomTlsRecords(prng));
      socket.resume();
    } else {
      const isCorrupted = kind === "handshake";
      const corrupt = (bytes: Buffer): Buffer => (isCorrupted && prng.oneIn(2) ? corrupted(prng, bytes) : bytes);
      const speaksHttp2 = kind === "frames" || prng.oneIn(2);
      const client = connect({
        ...this.#options(listener),
        socket: new CorruptingStream(socket, corrupt),
        ALPNProtocols: speaksHttp2 ? (prng.oneIn(2) ? ["h2"] : ["h2", "http/1.1"]) : ["http/1.1"],
        maxVersion: prng.oneIn(3) ? "TLSv1.2" : "TLSv1.3",
      });
      client.on("error", () => {});
      client.resume();
      client.write(speaksHttp2 ? randomHttp2Frames(prng) : randomHttp1Requests(prng));
      if (prng.oneIn(4)) client.end();
    }
    // Many responses never end, so the client closes the connection.
    const timer = setTimeout(() => socket.destroy(), prng.between(5, 200));
    await new Promise((resolve) => socket.once("close", resolve));
    clearTimeout(timer);
  }
}
