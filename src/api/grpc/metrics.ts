/**
 * The gRPC metrics. The edge counts its own calls and the JSON gateway counts its own; both are read at scrape time.
 */
import { grpcCodeNames } from "../../proto/errors/index.js";
import { GrpcSeries, registry } from "../../platform/metrics/index.js";
import { edgeCounters, edgeHandlingBounds, sharedLockSeconds, type Edge } from "../../platform/native/index.js";
import type { GatewayCounts } from "../http/index.js";
import { servedMethods } from "./methods.js";

export class GrpcMetrics {
  readonly #edge: Edge;
  readonly #counts: Float64Array;
  readonly #bytesReceived = registry.counter("etcd_network_client_grpc_received_bytes_total");
  readonly #bytesSent = registry.counter("etcd_network_client_grpc_sent_bytes_total");
  readonly #requests = registry.counterVector("etcd_server_client_requests_total");
  readonly #lockSeconds = registry.counter("etcd_ts_shared_lock_seconds_total");
  readonly #series: GrpcSeries;
  /** The counts that the gateway last reported. */
  gateway: GatewayCounts = { numbers: new Float64Array(0), versions: [] };

  /** Registers the metrics in this thread's registry. `hasTimes` adds the latency histograms. */
  constructor(edge: Edge, { hasTimes }: { hasTimes: boolean }) {
    this.#edge = edge;
    this.#counts = edge.counterBuffer();
    this.#series = new GrpcSeries(registry, {
      methods: servedMethods,
      layout: edgeCounters,
      codeNames: grpcCodeNames,
      bounds: hasTimes ? edgeHandlingBounds : null,
    });
    registry.onCollect(() => this.#collect());
  }

  #collect(): void {
    const counts = this.#counts;
    this.#edge.counters(counts);
    this.gateway.numbers.forEach((count, i) => (counts[i]! += count));
    this.#series.load(counts);
    const totals = servedMethods.length * edgeCounters.perMethod;
    this.#bytesReceived.value = counts[totals + edgeCounters.total.bytesReceived]!;
    this.#bytesSent.value = counts[totals + edgeCounters.total.bytesSent]!;
    this.#lockSeconds.value = sharedLockSeconds();
    this.#collectVersions();
  }

  #collectVersions(): void {
    this.#requests.clear();
    for (const { version, unary, stream } of [...this.#edge.clientVersions(), ...this.gateway.versions]) {
      if (unary > 0) this.#requests.with({ type: "unary", client_api_version: version }).inc(unary);
      if (stream > 0) this.#requests.with({ type: "stream", client_api_version: version }).inc(stream);
    }
  }
}
