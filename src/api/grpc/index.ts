/**
 * The gRPC services: the table of served RPCs, request validation, and the routing of each call to its handler.
 * Thread: main. For the invariants, see `dispatcher.ts` and `validate-kv.ts`.
 */
export { admissionError } from "./admission.js";
export { LeaderStreams } from "./leader-streams.js";
export { LeaseService } from "./lease-service.js";
export { KvValidator } from "./validate-kv.js";
