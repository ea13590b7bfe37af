/**
 * etcd's pipeline transport: sends each message in its own POST request while no stream is open, and the response says
 * whether it was accepted. It also sends snapshots, as the message followed by the file.
 *
 * At most `postsMax` requests are in flight, and at most `waitingMax` messages are queued.
 */
import type { Agent, ClientRequest, IncomingMessage } from "node:http";
import { once } from "node:events";
import { memberIdText } from "../state/membership/index.js";
import type { Message } from "../raft/index.js";
import { encodeMessage } from "./message-codec.js";
import type { SnapshotBytes } from "./network.js";
import { historyHeaders, identityHeaders, wholeBody, type LocalMember, type PeerUrls } from "./peer-client.js";
import { PeerAgent } from "./peer-dialer.js";
import { removedSender } from "./peer-error-texts.js";
import { transferIdleTimeoutMs, TransferTimeouts } from "./transfer-timeouts.js";
import { toWire } from "./wire-message.js";

const postsMax = 4;
const waitingMax = 64;
const responseBytesMax = 1 << 16;
const lengthBytes = 8;

/** Thrown when a peer reports that a message's sender was removed from the cluster. */
export class RemovedError extends Error {
  override readonly name = "RemovedError";
  override readonly message = "the member has been permanently removed from the cluster";
}

interface PipelineOptions {
  readonly local: LocalMember;
  readonly id: bigint;
  readonly urls: PeerUrls;
  readonly idleTimeoutMs: number;
  /** Called when a message of `bytes` has been accepted, or has failed with `error`. */
  readonly done: (message: Message, bytes: number, error: Error | null) => void;
}

export class Pipeline {
  readonly snapshotTimeouts: TransferTimeouts;
  readonly #options: PipelineOptions;
  readonly #agent = new PeerAgent({ keepAlive: true, maxSockets: postsMax });
  readonly #waiting: Message[] = [];
  readonly #snapshotRequests = new Set<ClientRequest>();
  #posts = 0;

  constructor(options: PipelineOptions) {
    this.#options = options;
    this.snapshotTimeouts = new TransferTimeouts(options.idleTimeoutMs);
  }

  /** Returns whether Raft may add an append. Half of the queue stays free for other messages. */
  hasRoom(): boolean {
    return 2 * this.#waiting.length < waitingMax;
  }

  /** Queues a message. Returns false, and drops it, if the queue is full. */
  add(message: Message): boolean {
    if (this.#waiting.length >= waitingMax) return false;
    this.#waiting.push(message);
    this.#next();
    return true;
  }

  stop(): void {
    for (const request of this.#snapshotRequests) request.destroy();
    this.#waiting.length = 0;
    this.#agent.destroy();
  }

  #next(): void {
    while (this.#posts < postsMax && this.#waiting.length > 0) void this.#post(this.#waiting.shift()!);
  }

  async #post(message: Message): Promise<void> {
    const body = encodeMessage(toWire(message));
    this.#posts++;
    let error: Error | null = null;
    try {
      await this.#send(body);
    } catch (thrown) {
      error = thrown as Error;
    }
    this.#posts--;
    this.#options.done(message, body.length, error);
    this.#next();
  }

  /** Rejects instead of throwing, even for an invalid URL, so that `done` is never called while Raft is sending. */
  async #send(body: Uint8Array): Promise<void> {
    const request = this.#startRequest("/raft", "application/protobuf", this.#options.idleTimeoutMs, this.#agent);
    const response = responseOf(request);
    request.end(body);
    await this.#check(await response);
  }

  /**
   * Sends a snapshot. Resolves with the number of bytes sent once the peer has stored the file, and rejects otherwise.
   */
  async sendSnapshot(message: Message, file: SnapshotBytes): Promise<number> {
    const head = encodeMessage(toWire(message));
    const length = Buffer.alloc(lengthBytes);
    length.writeUInt32BE(head.length, 4);
    const request = this.#startRequest("/raft/snapshot", "application/octet-stream", transferIdleTimeoutMs);
    const response = responseOf(request);
    this.#snapshotRequests.add(request.once("close", () => this.#snapshotRequests.delete(request)));
    this.snapshotTimeouts.progressed(request.once("close", () => this.snapshotTimeouts.closed(request)));
    // A response before the end of the upload means that the peer has rejected the snapshot.
    const earlyResponse = response.then(() => "answered" as const);
    earlyResponse.catch(() => {});
    let bytes = length.length + head.length;
    request.write(length);
    request.write(head);
    for await (const chunk of file) {
      bytes += chunk.length;
      if (request.write(chunk)) continue;
      const next = await Promise.race([once(request, "drain"), earlyResponse]);
      if (next === "answered") break;
      this.snapshotTimeouts.progressed(request);
    }
    this.snapshotTimeouts.progressed(request, bytes);
    request.end();
    await this.#check(await response);
    return bytes;
  }

  #startRequest(path: string, contentType: string, idleTimeoutMs: number, agent?: Agent): ClientRequest {
    const { local } = this.#options;
    const headers = { ...identityHeaders(local), ...historyHeaders(local), "Content-Type": contentType };
    return this.#options.urls.request({ method: "POST", path, headers, idleTimeoutMs, ...(agent && { agent }) });
  }

  async #check(response: IncomingMessage): Promise<void> {
    const { urls, id } = this.#options;
    const url = urls.current;
    const text = (await wholeBody(response, responseBytesMax)).toString().trimEnd();
    if (response.statusCode === 204) return;
    urls.reportFailure(url);
    // Check the text too: an etcd member that has replaced the addressed peer also responds with 403.
    if (response.statusCode === 403 && text === removedSender) throw new RemovedError();
    if (response.statusCode === 412) throw new Error(text);
    throw new Error(`unexpected http status ${response.statusCode} while posting to ${memberIdText(id)}: ${text}`);
  }
}

function responseOf(request: ClientRequest): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    request.once("response", resolve);
    request.once("error", reject);
    request.once("close", () => reject(new Error("the connection was closed before a response arrived")));
  });
}
