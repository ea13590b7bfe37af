/** Performs real handshakes on loopback, with our TLS code and with etcd's, and returns the verdicts. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { Socket } from "node:net";
import { promisify } from "node:util";
import { loadTlsDialer } from "../../../src/client/index.js";
import { EdgeHarness } from "../../../src/platform/native/edge-harness.test-support.js";
import {
  CallKind,
  MetadataTag,
  tlsDialConfig,
  TlsSockets,
  type NativeTlsConfig,
} from "../../../src/platform/native/index.js";
import { anonymousDialConfig } from "../../../src/platform/tls/index.js";
import { temporaryDir } from "../../support/index.js";
import type { Files } from "./scenario.js";

/** The roles in which a chain is verified: a member's two listeners, and a client such as etcdctl. */
export const roles = ["clientPort", "peerPort", "client"] as const;

/** The error in each role; "" if the chain is accepted. */
export type Verdicts = Readonly<Record<(typeof roles)[number], string>>;

const http2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const base: NativeTlsConfig = { ...anonymousDialConfig(), trustedCas: null };

const memberTlsConfig = (files: Files): NativeTlsConfig => ({
  ...base,
  certificate: files.ownCertificate,
  key: files.ownKey,
  trustedCas: files.trusted,
  revocationList: files.crl,
  allowedHostnames: files.allowedHostnames,
  allowedCommonNames: files.allowedCommonNames,
});

const presenterTlsConfig = ({ certificate, key, isTls12 }: Files): NativeTlsConfig => ({
  ...base,
  certificate,
  key,
  allowsTls13: !isTls12,
});

export class OurVerdicts {
  /** Emits "verdict" whenever a listener has accepted or rejected a connection. */
  readonly #listeners = new EventEmitter();
  readonly #edge: EdgeHarness;
  readonly #sockets: TlsSockets;
  readonly #peerPort: number;
  readonly #serverPort: number;

  /** `files` must be valid. */
  constructor(files: Files) {
    const listeners = [{ address: { host: "127.0.0.1", port: 0 }, grpc: true, tls: "only" } as const];
    this.#edge = new EdgeHarness(
      ({ kind, metadata }) => {
        if (kind === CallKind.Rejected) this.#listeners.emit("verdict", metadata(MetadataTag.Reason));
      },
      { listeners, tls: memberTlsConfig(files) },
    );
    this.#sockets = new TlsSockets(memberTlsConfig(files), () => this.#drainEvents());
    const listen = (checksHosts: boolean): number =>
      Number(
        this.#sockets
          .listen({ host: "127.0.0.1", port: 0 }, { reusePort: false, checksHosts: checksHosts })
          .split(":")[1],
      );
    [this.#peerPort, this.#serverPort] = [listen(true), listen(false)];
  }

  async evaluate(files: Files): Promise<Verdicts> {
    const attempt = (verdict: Promise<string>): Promise<string> => verdict.catch((error: Error) => error.message);
    return {
      clientPort: await attempt(this.#clientPort(files)),
      peerPort: await attempt(this.#peerPortVerdict(files)),
      client: await attempt(this.#client(files)),
    };
  }

  async close(): Promise<void> {
    this.#sockets.close();
    await this.#edge.close();
  }

  async #clientPort(files: Files): Promise<string> {
    this.#edge.edge.setTls(memberTlsConfig(files));
    return this.#present(files, this.#edge.port);
  }

  async #peerPortVerdict(files: Files): Promise<string> {
    this.#sockets.setTls(memberTlsConfig(files));
    return this.#present(files, this.#peerPort);
  }

  /** Returns the listener's verdict. The edge does not report an accepted client, but sends it SETTINGS. */
  async #present(files: Files, port: number): Promise<string> {
    const destination = { host: "127.0.0.1", port, path: null, serverName: "localhost", localAddress: null };
    const { fd } = this.#sockets.dial(destination, tlsDialConfig(presenterTlsConfig(files), ["h2"]));
    const socket = new Socket({ fd, readable: true, writable: true }).on("error", () => {});
    socket.once("data", () => this.#listeners.emit("verdict", "")).write(http2Preface);
    const [verdict] = (await once(this.#listeners, "verdict")) as [string];
    socket.destroy();
    return verdict;
  }

  async #client(files: Files): Promise<string> {
    this.#sockets.setTls(presenterTlsConfig(files));
    const dialer = await loadTlsDialer({ ca: files.trusted, serverName: files.serverName });
    const socket = dialer.connect({ host: "127.0.0.1", port: this.#serverPort, isSecure: true });
    const served = once(this.#listeners, "verdict");
    try {
      await once(socket, "data");
      return "";
    } finally {
      // Wait for the server's verdict, so that it is not mistaken for the next scenario's.
      await served;
      socket.destroy();
    }
  }

  #drainEvents(): void {
    const { accepted, rejected } = this.#sockets.takeEvents();
    for (const { fd, listener } of accepted) {
      const socket = new Socket({ fd, readable: true, writable: true }).on("error", () => {}).resume();
      if (listener === 1) socket.write("ok");
      this.#listeners.emit("verdict", "");
    }
    for (const { error } of rejected) this.#listeners.emit("verdict", error);
  }
}

/** Returns etcd's verdicts on the scenarios. `oracle` is the path of the program built from oracle/. */
export async function etcdVerdicts(oracle: string, scenarios: readonly Files[]): Promise<Verdicts[]> {
  const lines = scenarios.map((files) => {
    const fields = Object.entries({ ...files, crl: files.crlForEtcd });
    const encoded = fields.map(([name, value]) => [name, Buffer.isBuffer(value) ? value.toString("base64") : value]);
    return JSON.stringify(Object.fromEntries(encoded));
  });
  const directory = await temporaryDir();
  try {
    const running = promisify(execFile)(oracle, [directory.path], { maxBuffer: 1 << 28 });
    running.child.stdin!.end(lines.join("\n"));
    const verdicts = (await running).stdout.trim().split("\n");
    assert.equal(verdicts.length, scenarios.length);
    return verdicts.map((line) => JSON.parse(line) as Verdicts);
  } finally {
    await directory.remove();
  }
}
