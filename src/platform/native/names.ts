/** Host name resolution outside libuv's thread pool; `native/core/src/sys/dns.rs` describes it. Thread: main. */
import { isIP } from "node:net";
import { addon } from "./addon.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as { resolveHost(host: string): Promise<string[]> };

/** Each call occupies a thread, so concurrent calls for one name share it. */
const inFlight = new Map<string, Promise<readonly string[]>>();

/** Returns all addresses of a name, or the IP literal itself. Rejects within two seconds if there are none. */
export async function resolveHost(host: string): Promise<readonly string[]> {
  if (isIP(host) !== 0) return [host];
  let addresses = inFlight.get(host);
  if (addresses === undefined) {
    addresses = native.resolveHost(host).finally(() => inFlight.delete(host));
    inFlight.set(host, addresses);
  }
  return addresses;
}
