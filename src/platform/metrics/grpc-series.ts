/**
 * Exports the grpc_server_* metrics of Go's gRPC middleware from counters that are maintained elsewhere (by the edge).
 * As in Go, every method's series exist from startup with a value of 0.
 */
import type { Histogram, Registry, Value } from "./registry.js";

/** The properties of an RPC method that determine its labels. */
interface GrpcMethod {
  /** Fully qualified name, such as "etcdserverpb.KV". */
  readonly service: string;
  readonly name: string;
  readonly clientStreams: boolean;
  readonly serverStreams: boolean;
}

/**
 * Offsets of the counters within each method's block of `perMethod` numbers. See `edgeCounters` in
 * src/platform/native/.
 */
interface GrpcCounterLayout {
  readonly perMethod: number;
  readonly started: number;
  readonly messagesReceived: number;
  readonly messagesSent: number;
  /** Offset of the counters of finished calls, one per status code. */
  readonly ended: number;
  readonly handling: number;
  readonly handlingMicroseconds: number;
}

interface GrpcSeriesOptions {
  readonly methods: readonly GrpcMethod[];
  readonly layout: GrpcCounterLayout;
  /** Names of the gRPC status codes, indexed by code. */
  readonly codeNames: readonly string[];
  /** Bucket bounds of the latency histogram, or null to omit the histogram. */
  readonly bounds: readonly number[] | null;
}

function typeOf({ clientStreams, serverStreams }: GrpcMethod): string {
  if (clientStreams) return serverStreams ? "bidi_stream" : "client_stream";
  return serverStreams ? "server_stream" : "unary";
}

/** The series of one method. */
interface MethodSeries {
  readonly started: Value;
  readonly received: Value;
  readonly sent: Value;
  /** Indexed by status code. */
  readonly handled: readonly Value[];
  readonly latency: Histogram | undefined;
}

export class GrpcSeries {
  readonly #options: GrpcSeriesOptions;
  readonly #started;
  readonly #handled;
  readonly #received;
  readonly #sent;
  readonly #latency;
  /** Looked up at the first scrape, because there are about a thousand series. */
  #byMethod: readonly MethodSeries[] | undefined;

  constructor(registry: Registry, options: GrpcSeriesOptions) {
    this.#options = options;
    this.#started = registry.counterVector("grpc_server_started_total");
    this.#handled = registry.counterVector("grpc_server_handled_total");
    this.#received = registry.counterVector("grpc_server_msg_received_total");
    this.#sent = registry.counterVector("grpc_server_msg_sent_total");
    this.#latency = options.bounds === null ? null : registry.histogramVector("grpc_server_handling_seconds");
  }

  /** Updates all series from `counts`, which has one block per method in the order of `options.methods`. */
  load(counts: Float64Array): void {
    const { methods, layout } = this.#options;
    this.#byMethod ??= methods.map((method) => this.#seriesOf(method));
    this.#byMethod.forEach(({ started, received, sent, handled, latency }, i) => {
      const at = i * layout.perMethod;
      started.value = counts[at + layout.started]!;
      received.value = counts[at + layout.messagesReceived]!;
      sent.value = counts[at + layout.messagesSent]!;
      for (let code = 0; code < handled.length; code++) handled[code]!.value = counts[at + layout.ended + code]!;
      const from = at + layout.handling;
      latency?.load(
        counts.subarray(from, from + latency.counts.length),
        counts[at + layout.handlingMicroseconds]! / 1e6,
      );
    });
  }

  #seriesOf(method: GrpcMethod): MethodSeries {
    const labels = { grpc_type: typeOf(method), grpc_service: method.service, grpc_method: method.name };
    return {
      started: this.#started.with(labels),
      received: this.#received.with(labels),
      sent: this.#sent.with(labels),
      handled: this.#options.codeNames.map((name) => this.#handled.with({ ...labels, grpc_code: name })),
      latency: this.#latency?.with(labels),
    };
  }
}
