/**
 * The client-facing API: the gRPC edge, the dispatch of its calls, and the HTTP endpoints.
 *
 * Thread: main. The edge and the HTTP worker have their own threads.
 * Invariants: the listeners are opened before the member starts, so that a bad address fails early. No call is accepted
 * before the member is ready to serve.
 *
 *   const api = startApi(config, { logger, commandLine, fatal, tls });  // opens the listeners
 *   const server = await startServer({ …, methods: api.applyMethods, … });
 *   api.attach(server);                                                 // reports on the metrics listeners
 *   await api.serve(server);                                            // accepts calls once there is a quorum
 *   await api.close(graceMs);
 *
 * The server must call `api.dataDirHeld()` once it has locked the data directory. Every call starts in
 * `grpc/dispatcher.ts`, and `grpc/router.ts` maps each RPC to its handler.
 */
export { startApi, type Api } from "./api.js";
export { DescriptorLimitError } from "./descriptors.js";
export { OfflineSwitch } from "./offline-switch.js";
export { RequestLog } from "./request-stats.js";
