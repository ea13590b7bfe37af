/**
 * The RPCs that are served: which there are, how a call is checked, and who answers it.
 * Thread: main. Invariants: those of `dispatcher.ts` and `validate-kv.ts`.
 */
export { admissionError } from "./admission.js";
export { LeaderStreams } from "./leader-streams.js";
export { LeaseService } from "./lease-service.js";
export { KvValidator } from "./validate-kv.js";
