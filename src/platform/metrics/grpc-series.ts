/**
 * gRPC's metrics as Go's middleware has them, each method's from the start at 0, from counts that are kept elsewhere.
 */
import type { Registry } from "./registry.js";

/** What tells a method from others. */
interface GrpcMethod {
  /** "etcdserverpb.KV" */
  readonly service: string;
  readonly name: string;
  readonly clientStreams: boolean;
  readonly serverStreams: boolean;
}

/** Where each method's counts stand, from the method's place on; see `edgeCounters` in src/platform/native/. */
interface GrpcCounterLayout {
  readonly perMethod: number;
  readonly started: number;
  readonly messagesReceived: number;
  readonly messagesSent: number;
  /** One for each status code. */
  readonly ended: number;
  readonly handling: number;
  readonly handlingMicroseconds: number;
}

interface GrpcSeriesOptions {
  readonly methods: readonly GrpcMethod[];
  readonly layout: GrpcCounterLayout;
  /** Of the status codes, in the order of their numbers. */
  readonly codeNames: readonly string[];
  /** Upper bounds of the times; null: how long calls took is not shown. */
  readonly bounds: readonly number[] | null;
}

function typeOf({ clientStreams, serverStreams }: GrpcMethod): string {
  if (clientStreams) return serverStreams ? "bidi_stream" : "client_stream";
  return serverStreams ? "server_stream" : "unary";
}

export class GrpcSeries {
  readonly #options: GrpcSeriesOptions;
  readonly #started;
  readonly #handled;
  readonly #received;
  readonly #sent;
  readonly #latency;

  constructor(registry: Registry, options: GrpcSeriesOptions) {
    this.#options = options;
    this.#started = registry.counterVector("grpc_server_started_total");
    this.#handled = registry.counterVector("grpc_server_handled_total");
    this.#received = registry.counterVector("grpc_server_msg_received_total");
    this.#sent = registry.counterVector("grpc_server_msg_sent_total");
    this.#latency = options.bounds === null ? null : registry.histogramVector("grpc_server_handling_seconds");
  }

  /** `counts` has those of each method, in the order of the options. */
  load(counts: Float64Array): void {
    const { methods, layout, codeNames, bounds } = this.#options;
    methods.forEach((method, i) => {
      const labels = { grpc_type: typeOf(method), grpc_service: method.service, grpc_method: method.name };
      const at = i * layout.perMethod;
      this.#started.with(labels).value = counts[at + layout.started]!;
      this.#received.with(labels).value = counts[at + layout.messagesReceived]!;
      this.#sent.with(labels).value = counts[at + layout.messagesSent]!;
      codeNames.forEach((name, code) => {
        this.#handled.with({ ...labels, grpc_code: name }).value = counts[at + layout.ended + code]!;
      });
      if (bounds === null) return;
      const from = at + layout.handling;
      const buckets = counts.subarray(from, from + bounds.length + 1);
      this.#latency!.with(labels).load(buckets, counts[at + layout.handlingMicroseconds]! / 1e6);
    });
  }
}
