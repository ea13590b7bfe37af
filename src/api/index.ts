/**
 * What clients reach: the gRPC edge with the dispatch of its calls, and HTTP beside it.
 * Thread: main; the edge and the HTTP worker have threads of their own.
 * Invariants: listeners are open before the member starts, so that a wrong address costs nothing;
 * no call is taken before the member serves.
 *
 *   const api = startApi(config, { logger, commandLine, fatal, tls });  // listeners are open
 *   const server = await EtcdServer.start({ …, methods: api.methodPaths, dataDirHeld: () => api.dataDirHeld() });
 *   await api.serve(server);                                       // calls are taken once a quorum is there
 *   await api.close();
 *
 * A call starts in `grpc/dispatcher.ts`; `grpc/router.ts` has a line for each RPC.
 */
export { startApi, type Api } from "./api.js";
export { DescriptorLimitError } from "./descriptors.js";
