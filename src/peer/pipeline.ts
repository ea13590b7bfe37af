/**
 * Single requests for what has no stream: each carries one message, and its answer says whether it was taken. Also the
 * way of a snapshot, whose message comes before the bytes of its file.
 * Bounds: `postsMax` requests at a time and `waitingMax` messages that wait.
 */
import type { Agent, ClientRequest, IncomingMessage } from "node:http";
import { once } from "node:events";
import { memberIdText } from "../state/membership/index.js";
import type { Message } from "../raft/index.js";
import type { EncodedEntries } from "./entry-codec.js";
import { encodeMessage } from "./message-codec.js";
import type { SnapshotBytes } from "./network.js";
import { identityHeaders, wholeBody, type LocalMember, type PeerUrls } from "./peer-client.js";
import { PeerAgent } from "./peer-dialer.js";
import { removedSender } from "./peer-error-texts.js";

const postsMax = 4;
const waitingMax = 64;
const responseBytesMax = 1 << 16;
/** Silence of a connection that a request is on; the other may be writing a large snapshot to its disk. */
const snapshotIdleTimeoutMs = 5 * 60_000;
const lengthBytes = 8;

/** The other side says that this member was removed. */
export class RemovedError extends Error {
  override readonly name = "RemovedError";
  override readonly message = "the member has been permanently removed from the cluster";
}

interface PipelineOptions {
  readonly local: LocalMember;
  readonly id: bigint;
  readonly urls: PeerUrls;
  readonly encoded: EncodedEntries;
  readonly idleTimeoutMs: number;
  /** A message of so many bytes was taken, or (`error`) was not. */
  readonly done: (message: Message, bytes: number, error: Error | null) => void;
}

export class Pipeline {
  readonly #options: PipelineOptions;
  readonly #agent = new PeerAgent({ keepAlive: true, maxSockets: postsMax });
  readonly #waiting: Message[] = [];
  #posts = 0;

  constructor(options: PipelineOptions) {
    this.#options = options;
  }

  /** False: too many wait, and this one is dropped. */
  add(message: Message): boolean {
    if (this.#waiting.length >= waitingMax) return false;
    this.#waiting.push(message);
    this.#next();
    return true;
  }

  stop(): void {
    this.#waiting.length = 0;
    this.#agent.destroy();
  }

  #next(): void {
    while (this.#posts < postsMax && this.#waiting.length > 0) void this.#post(this.#waiting.shift()!);
  }

  async #post(message: Message): Promise<void> {
    const { encoded, done, idleTimeoutMs } = this.#options;
    const body = encodeMessage(message, encoded);
    this.#posts++;
    let error: Error | null = null;
    try {
      const request = this.#startRequest("/raft", "application/protobuf", idleTimeoutMs, this.#agent);
      const response = responseOf(request);
      request.end(body);
      await this.#check(await response);
    } catch (thrown) {
      error = thrown as Error;
    }
    this.#posts--;
    done(message, body.length, error);
    this.#next();
  }

  /** Resolves with the bytes that were sent, once the other has kept the file; rejects when it has not. */
  async sendSnapshot(message: Message, file: SnapshotBytes): Promise<number> {
    const head = encodeMessage(message, this.#options.encoded);
    const length = Buffer.alloc(lengthBytes);
    length.writeUInt32BE(head.length, 4);
    const request = this.#startRequest("/raft/snapshot", "application/octet-stream", snapshotIdleTimeoutMs);
    const response = responseOf(request);
    // An answer may come before the end: the other has refused it.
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
    }
    request.end();
    await this.#check(await response);
    return bytes;
  }

  #startRequest(path: string, contentType: string, idleTimeoutMs: number, agent?: Agent): ClientRequest {
    const headers = { ...identityHeaders(this.#options.local), "Content-Type": contentType };
    return this.#options.urls.request({ method: "POST", path, headers, idleTimeoutMs, ...(agent && { agent }) });
  }

  async #check(response: IncomingMessage): Promise<void> {
    const { urls, id } = this.#options;
    const url = urls.picked;
    const text = (await wholeBody(response, responseBytesMax)).toString().trimEnd();
    if (response.statusCode === 204) return;
    urls.unreachable(url);
    // A member of etcd that has taken the place of another answers with the same status.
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
