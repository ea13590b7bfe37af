/**
 * Long-lived watches on one server. They share one stream, which stays open while other operations change the store.
 * Their responses are collected up to a progress notification, which the server sends only when every watch on the
 * stream is synced.
 */
import {
  decodeMessage,
  encodeMessage,
  GrpcStream,
  hangMs,
  isJsonList,
  isJsonObject,
  type GrpcClient,
  type Json,
  type JsonObject,
} from "../support/index.js";
import type { Outcome } from "./operation.js";
import { reduced } from "./reduced.js";

/** Interval at which a progress request is repeated. The server drops the request while any watch is unsynced. */
const progressRetryMs = 60;

const asObject = (value: Json | undefined): JsonObject => (isJsonObject(value) ? value : {});

const revisionOf = (message: JsonObject): number => Number(asObject(message["header"])["revision"]);

/**
 * Replaces the header revision of a response with events by a flag that says whether it is lower than the last event's.
 * A watch that catches up from history gets the revision at the time of catching up, which depends on timing.
 * watch.test.ts compares the exact revision for synced watches.
 */
const withoutLag = (response: JsonObject): JsonObject => {
  const events = response["events"];
  if (!isJsonList(events) || events.length === 0) return response;
  const { revision: _, ...header } = asObject(response["header"]);
  const last = Number(asObject(asObject(events.at(-1))["kv"])["mod_revision"]);
  return { ...response, header: { ...header, isBefore: revisionOf(response) < last } };
};

/**
 * Groups responses by watch ID, preserving their order within each watch. Different watches on one stream may be served
 * in any order.
 */
const byWatch = (responses: readonly JsonObject[]): JsonObject => {
  const groups: Record<string, JsonObject[]> = {};
  for (const response of responses) (groups[String(response["watch_id"] ?? "0")] ??= []).push(response);
  return groups;
};

/** The long-lived watches of one server. */
export class LiveWatches {
  readonly #port: number;
  readonly #client: GrpcClient;
  #stream: GrpcStream | null = null;
  #responses: JsonObject[] = [];
  #isCanonical = true;
  /** Highest revision seen in a progress notification. */
  #progress = 0;
  /** Number of cancel requests that have had no response yet. */
  #canceling = 0;

  constructor(port: number, client: GrpcClient) {
    this.#port = port;
    this.#client = client;
  }

  /** Replaces the open watches with new ones. The outcome contains their create responses and replayed history. */
  async open(creates: readonly JsonObject[]): Promise<Outcome> {
    this.close();
    const stream = new GrpcStream(this.#port, "/etcdserverpb.Watch/Watch");
    this.#stream = stream;
    for (const create_request of creates) this.#send(stream, { create_request });
    // Wait for the create responses first. etcd may respond to a progress request before a create request that it
    // received earlier.
    const created = (): number => this.#responses.filter((response) => response["created"] === true).length;
    await this.#until(stream, { isOver: () => created() === creates.length, requestsProgress: false });
    return this.poll();
  }

  /** Returns the responses received since the last poll. There are none if no watches are open. */
  async poll(): Promise<Outcome> {
    const stream = this.#stream;
    if (stream !== null) {
      // The response to an earlier progress request may arrive late, so wait for one that covers the current revision.
      const current = await this.#currentRevision();
      await this.#until(stream, {
        isOver: () => this.#progress >= current && this.#canceling === 0,
        requestsProgress: true,
      });
    }
    const body = byWatch(this.#responses.splice(0));
    return { status: 0, message: "", httpStatus: 200, headers: {}, body, canonical: this.#isCanonical };
  }

  close(): void {
    this.#stream?.close();
    this.#stream = null;
    this.#responses = [];
    this.#isCanonical = true;
    this.#progress = this.#canceling = 0;
  }

  #send(stream: GrpcStream, message: JsonObject): void {
    stream.send(encodeMessage("etcdserverpb.WatchRequest", message));
  }

  async #currentRevision(): Promise<number> {
    const request = encodeMessage("etcdserverpb.StatusRequest", {});
    const reply = await this.#client.unary("/etcdserverpb.Maintenance/Status", request);
    return revisionOf(decodeMessage("etcdserverpb.StatusResponse", reply.messages[0] ?? Buffer.alloc(0)).plain);
  }

  async #until(
    stream: GrpcStream,
    { isOver, requestsProgress }: { isOver: () => boolean; requestsProgress: boolean },
  ): Promise<void> {
    let lastRequestMs = -Infinity;
    for (const endMs = performance.now() + hangMs; !isOver();) {
      const nowMs = performance.now();
      if (stream.end !== null || nowMs > endMs)
        throw new Error("the watch stream ended or timed out before the watches were synced");
      if (requestsProgress && nowMs - lastRequestMs >= progressRetryMs) {
        lastRequestMs = nowMs;
        this.#send(stream, { progress_request: {} });
      }
      await stream.changed(progressRetryMs);
      for (const bytes of stream.drainMessages()) this.#handleResponse(stream, bytes);
    }
  }

  #handleResponse(stream: GrpcStream, bytes: Buffer): void {
    const { plain, canonical } = decodeMessage("etcdserverpb.WatchResponse", bytes);
    this.#isCanonical &&= canonical;
    const isCreated = plain["created"] === true;
    if (plain["watch_id"] === "-1" && !isCreated) {
      this.#progress = Math.max(this.#progress, revisionOf(plain));
      return;
    }
    this.#responses.push(withoutLag(reduced(plain)));
    if (plain["compact_revision"] !== undefined) {
      // A compacted watch blocks all progress notifications on its stream until it is canceled.
      this.#canceling++;
      this.#send(stream, { cancel_request: { watch_id: plain["watch_id"] ?? "0" } });
    } else if (plain["canceled"] === true && !isCreated) this.#canceling--;
  }
}
