/**
 * HTTP/1.1 for clients: the JSON gateway, health checks, /version and /metrics. It is served by uWebSockets.js or, if
 * that cannot be loaded, by Node's HTTP server. Lock and election calls from all clients also run here.
 *
 * Thread: a dedicated worker (http.worker.ts), so that parsing a large body cannot delay Raft heartbeats. `HttpThread`
 * is its handle on the main thread. Its calls reach the main thread through the addon, in the same batches as the
 * edge's, with bit 31 set in their call IDs. The worker starts on demand. Until it listens, `ProbeServer` serves
 * health probes on the main thread. Under load, further workers share the JSON gateway's requests (gateway-pool.ts).
 * Invariants: the worker knows only the member state that the main thread sends it. If the worker dies, the process
 * exits.
 */
export type { GatewayCounts } from "./gateway-counts.js";
export { descriptorsPerGatewayThread, gatewayThreadsMax } from "./gateway-pool.js";
export { gatewayPathsOf, gatewayRoutes } from "./gateway-routes.js";
export type { ConcurrencyCall, ConcurrencyMessage, HttpWorkerData } from "./http-messages.js";
export { HttpThread } from "./http-thread.js";
export { HttpThreads } from "./http-threads.js";
export { decodeJson } from "./json-decode.js";
export { encodeJson } from "./json-encode.js";
export { ProbeServer } from "./probe-server.js";
export { probePaths } from "./probes.js";
export { type ServerState, unknownState } from "./server-state.js";
