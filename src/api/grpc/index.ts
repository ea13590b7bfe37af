/**
 * The gRPC services: the table of served RPCs, request validation, and the routing of each call to its handler.
 * Thread: main. For the invariants, see `dispatcher.ts` and `validate-kv.ts`.
 */
export { Dispatcher } from "./dispatcher.js";
export { servedMethods } from "./methods.js";
export { KvValidator } from "./validate-kv.js";
