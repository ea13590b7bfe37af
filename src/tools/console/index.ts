/**
 * The web console that `etcdctl console` serves. It is a client of the cluster, so it works with etcd too.
 *
 * `http.ts` serves the page and guards its calls, `api/` implements the calls that `protocol.ts` defines, `values/`
 * decodes and masks values, and `browser/` is the page. This directory is a bundle of its own (scripts/bundle.ts), which
 * other commands load only to show the difference between Kubernetes objects.
 *
 * Thread: the caller's.
 *
 * Invariants: every call needs the token. Nothing is written without `allowWrites`. A secret leaves the process only in
 * response to a call that asks to reveal it. Every response has a bounded size.
 *
 *   const running = await startConsole({ client, listen: { host: "127.0.0.1", port: 0 }, allowWrites: false, … });
 *   print(running.link);
 *   await running.close();
 */
export { startConsole } from "./start.js";
export { DecodedValue } from "./values/decoded-value.js";
export type { Calls, ChangeBatch, Failure, RequestOf, ResponseOf } from "./protocol.js";
