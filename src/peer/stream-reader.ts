/**
 * The receiving end of a stream. It dials a peer to receive its messages, and redials whenever the connection closes. A
 * stream that stays silent past the read timeout, despite the peer's link heartbeats, is closed.
 */
import type { Logger } from "../platform/base/index.js";
import type { PeerSocket, PeerSockets } from "../platform/native/index.js";
import { memberIdText } from "../state/membership/index.js";
import type { Message } from "../raft/index.js";
import { ResponseReader, type ResponseHead } from "./response-reader.js";
import { historyHeader, historyHeaders, identityHeaders, type LocalMember, type PeerUrls } from "./peer-client.js";
import type { PeerStatus } from "./peer-status.js";
import { clusterMismatch, historyMismatch, incompatibleVersion } from "./peer-error-texts.js";
import { StreamDecoder, streamNames, type StreamKind } from "./stream-codec.js";
import { fromWire } from "./wire-message.js";

/** Minimum time between two dial attempts, as in etcd. */
const retryMs = 100;
/** Number of calls of `keepAlive` in one read timeout. */
export const keepAlivesPerTimeout = 6;
const errorBodyBytesMax = 1 << 12;

interface StreamReaderOptions {
  readonly kind: StreamKind;
  readonly local: LocalMember;
  readonly id: bigint;
  readonly urls: PeerUrls;
  readonly sockets: PeerSockets;
  readonly status: PeerStatus;
  readonly logger: Logger;
  readonly onMessage: (message: Message) => void;
  readonly received: (bytes: number) => void;
  readonly opened: (head: ResponseHead) => void;
  /** Called when the peer reports that this member was removed. */
  readonly removed: () => void;
  /** Called when dialing fails with ECONNREFUSED. */
  readonly connectionRefused: () => void;
}

/** The response to one dial attempt: either a stream of messages or an error body. */
class StreamResponse {
  readonly #reader: ResponseReader;
  #errorBody = "";

  constructor(decoder: StreamDecoder, onHead: (head: ResponseHead) => void) {
    this.#reader = new ResponseReader((bytes, start, end) => {
      if (this.isOpen) decoder.read(bytes, start, end);
      else if (this.#errorBody.length < errorBodyBytesMax)
        this.#errorBody += Buffer.from(bytes.subarray(start, end)).toString();
    }, onHead);
  }

  get head(): ResponseHead | null {
    return this.#reader.head;
  }
  get isOpen(): boolean {
    return this.#reader.head?.status === 200;
  }
  get isEnded(): boolean {
    return this.#reader.isEnded;
  }
  get errorBody(): string {
    return this.#errorBody.trimEnd();
  }

  read(bytes: Uint8Array, start: number, end: number): void {
    this.#reader.read(bytes, start, end);
  }
}

export class StreamReader {
  readonly #options: StreamReaderOptions;
  readonly #fields: { readonly [name: string]: string };
  #socket: PeerSocket | null = null;
  /** Number of calls of `keepAlive` since the last dial or received data. */
  #silentChecks = 0;
  #retry: NodeJS.Timeout | null = null;
  #dialedMs = 0;
  #isOpen = false;
  #isStopped = false;

  constructor(options: StreamReaderOptions) {
    this.#options = options;
    this.#fields = {
      "stream-reader-type": streamNames[options.kind],
      "local-member-id": memberIdText(options.local.memberId),
      "remote-peer-id": memberIdText(options.id),
    };
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  start(): void {
    this.#options.logger.info("started stream reader with remote peer", this.#fields);
    this.#dial();
  }

  /** Closes the connection if it has been silent for the read timeout. Must be called periodically. */
  keepAlive(): void {
    if (++this.#silentChecks > keepAlivesPerTimeout) this.#socket?.destroy(new Error("i/o timeout"));
  }

  stop(): void {
    this.#isStopped = true;
    if (this.#retry !== null) clearTimeout(this.#retry);
    this.#socket?.destroy();
    this.#options.logger.info("stopped stream reader with remote peer", this.#fields);
  }

  #dial(): void {
    const { kind, local, id, urls, sockets, onMessage } = this.#options;
    this.#retry = null;
    this.#dialedMs = performance.now();
    const path = `/raft/stream/${kind}/${memberIdText(local.memberId)}`;
    const headers = { ...identityHeaders(local), ...historyHeaders(local), "X-Raft-To": memberIdText(id) };
    const decoder = new StreamDecoder(kind, { from: id, to: local.memberId }, (wire) => {
      const message = fromWire(wire);
      if (message !== null) onMessage(message);
    });
    const response = new StreamResponse(decoder, (head) => {
      const claim = head.headers[historyHeader];
      if (head.status === 200 || claim !== undefined) local.guard?.reported(id, { claim });
    });
    const url = urls.current;
    this.#silentChecks = 0;
    this.#socket = sockets.open({
      received: (bytes, start, end) => this.#read(response, bytes, start, end),
      closed: (error) => {
        if (this.#isStopped) return;
        if (error !== null) urls.reportFailure(url);
        this.#closed(response, error);
      },
    });
    urls.stream({ path, headers }, this.#socket);
  }

  #read(response: StreamResponse, bytes: Uint8Array, start: number, end: number): void {
    const { status, logger, opened, received } = this.#options;
    const wasOpen = response.isOpen;
    this.#silentChecks = 0;
    received(end - start);
    try {
      response.read(bytes, start, end);
    } catch (error) {
      this.#socket!.destroy(error as Error);
    }
    if (response.isEnded) this.#socket!.destroy();
    if (wasOpen || !response.isOpen) return;
    this.#isOpen = true;
    opened(response.head!);
    status.activate();
    logger.info("established TCP streaming connection with remote peer", this.#fields);
  }

  #closed({ isOpen, head, errorBody }: StreamResponse, error: Error | null): void {
    const { logger } = this.#options;
    this.#isOpen = false;
    if (head === null) {
      this.#failed("dial", error ?? new Error("EOF"));
      if ((error as NodeJS.ErrnoException | null)?.code === "ECONNREFUSED") this.#options.connectionRefused();
      return;
    }
    if (!isOpen) return this.#handleRejection(head, errorBody);
    const fields = { ...this.#fields, error: error?.message ?? "EOF" };
    logger.warn("lost TCP streaming connection with remote peer", fields);
    // A connection that the peer closed does not show whether the peer is down. The next attempt will.
    if (error === null || (error as NodeJS.ErrnoException).code === "ECONNRESET") this.#redial();
    else this.#failed("read", error);
  }

  #handleRejection(head: ResponseHead, text: string): void {
    const { urls, removed } = this.#options;
    urls.reportFailure(urls.current);
    if (head.status === 410) removed();
    this.#failed("dial", this.#rejectionError(head, text));
  }

  #rejectionError({ status, headers }: ResponseHead, text: string): Error {
    const { id, local, logger } = this.#options;
    const [remote, own] = [memberIdText(id), memberIdText(local.memberId)];
    if (status === 410) return new Error("the member has been permanently removed from the cluster");
    if (status === 404) return new Error(`peer ${remote} failed to find local node ${own}`);
    if (status !== 412) return new Error(`unhandled http status ${status}`);
    const fields = { "local-member-id": own, "remote-peer-id": remote, error: text };
    if (text === incompatibleVersion)
      logger.warn("request sent was ignored by remote peer due to server version incompatibility", fields);
    else if (text === clusterMismatch)
      logger.warn("request sent was ignored by remote peer due to cluster ID mismatch", {
        ...fields,
        "remote-peer-cluster-id": headers["x-etcd-cluster-id"],
        "local-member-cluster-id": memberIdText(local.clusterId),
      });
    else if (text !== historyMismatch)
      return new Error(`unhandled error ${JSON.stringify(text)} when precondition failed`);
    return new Error(text);
  }

  #failed(action: "dial" | "read", error: Error): void {
    if (this.#isStopped) return;
    this.#options.status.deactivate(action, streamNames[this.#options.kind], error.message);
    this.#redial();
  }

  #redial(): void {
    this.#socket = null;
    const waitMs = this.#dialedMs + retryMs - performance.now();
    // Redial synchronously if possible. If the peer was the leader and has exited, any delay in noticing prolongs the
    // time without a leader.
    if (waitMs <= 0) this.#dial();
    else this.#retry = setTimeout(() => this.#dial(), waitMs);
  }
}
