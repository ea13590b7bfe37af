/**
 * Opens TCP connections to hosts of which only some addresses are reachable (RFC 8305). Attempts overlap, so an address
 * that drops packets delays the next one only briefly. Node's `autoSelectFamily` is not enough: it cancels each attempt
 * when it starts the next, and so never connects if a slow address comes before a dead one.
 *
 * Node's modules are loaded on first use, because that takes longer than many commands take to run.
 */
import type { LookupFunction, Socket, TcpNetConnectOpts } from "node:net";
import type { HostPort } from "./address.js";

/** Time to wait for an address before the next one is tried concurrently. */
export const headStartMs = 200;
/** Time after which `reachableAddress` gives up. */
const probeMsMax = 20_000;

type Resolver = (host: string) => Promise<readonly string[]>;
type Target = HostPort & Omit<TcpNetConnectOpts, "signal">;

const familyOf = (ip: string): 4 | 6 => (ip.includes(":") ? 6 : 4);

export const isIpAddress = (host: string): boolean => /^(?:\d+\.){3}\d+$|:/.test(host);

async function systemResolver(host: string): Promise<string[]> {
  const { promises } = await import("node:dns");
  return (await promises.lookup(host, { all: true })).map(({ address }) => address);
}

/** Returns the IP addresses of a host in the order in which to try them, which alternates between the families. */
export async function addressesOf(host: string, resolve: Resolver = systemResolver): Promise<string[]> {
  // A wildcard means this machine, in either family.
  if (host === "::") return ["::1", "127.0.0.1"];
  if (isIpAddress(host)) return [withNamedZone(host)];
  const counts = { 4: 0, 6: 0 };
  const ranked = Array.from(new Set(await resolve(host)), (ip) => ({ ip, rank: counts[familyOf(ip)]++ }));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ ip }) => ip);
}

/** Replaces an interface's index in an IPv6 zone with its name, which is the only form that Node.js understands. */
function withNamedZone(host: string): string {
  return host.replace(/(?<=%)\d+$/, (index) => {
    const interfaces = Object.entries(process.getBuiltinModule("node:os").networkInterfaces());
    return interfaces.find(([, all]) => all?.some(({ scopeid }) => scopeid === Number(index)))?.[0] ?? index;
  });
}

/** Returns the first connection that is established. If all addresses fail, rejects with the error of the first. */
export async function dialTcp(target: Target, signal?: AbortSignal): Promise<Socket> {
  return (await race(await addressesOf(target.host), target, signal)).socket;
}

async function race(
  ips: readonly string[],
  target: Target,
  signal?: AbortSignal,
): Promise<{ socket: Socket; ip: string }> {
  const { connect } = await import("node:net");
  signal?.throwIfAborted();
  return new Promise((resolve, reject) => {
    const attempts: Socket[] = [];
    let timer: NodeJS.Timeout | undefined;
    const finish = (winner?: Socket): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
      for (const socket of attempts) if (socket !== winner) socket.destroy();
    };
    const abort = (): void => {
      finish();
      reject(new Error("i/o timeout"));
    };
    const next = (): void => {
      clearTimeout(timer);
      const ip = ips[attempts.length];
      if (ip !== undefined) return start(ip);
      if (attempts.some(({ errored }) => errored === null)) return;
      finish();
      reject(attempts[0]!.errored!);
    };
    const start = (ip: string): void => {
      const socket = connect({ ...target, host: ip }, () => {
        finish(socket.off("error", next));
        resolve({ socket, ip });
      });
      attempts.push(socket.on("error", next));
      timer = setTimeout(next, headStartMs);
    };
    signal?.addEventListener("abort", abort);
    next();
  });
}

/** Returns an IP address of a host. If it has several, a trial connection finds the first that responds. */
export async function reachableAddress(target: Target, resolve?: Resolver, signal?: AbortSignal): Promise<string> {
  const ips = await addressesOf(target.host, resolve);
  if (ips.length === 1) return ips[0]!;
  const { socket, ip } = await race(ips, target, signal ?? AbortSignal.timeout(probeMsMax));
  socket.destroy();
  return ip;
}

/** Returns `reachableAddress` as a `lookup` option, for callers that cannot wait for `dialTcp`, such as HTTP agents. */
export function reachableLookup(
  target: Omit<Target, "host">,
  resolve?: Resolver,
  signal?: AbortSignal,
): LookupFunction {
  const { callbackify } = process.getBuiltinModule("node:util");
  const find = callbackify((host: string) => reachableAddress({ ...target, host }, resolve, signal));
  return (host, { all }, done) =>
    find(host, (error, ip) => {
      if (error !== null) done(error, "");
      else done(null, all === true ? [{ address: ip, family: familyOf(ip) }] : ip, familyOf(ip));
    });
}

/** Returns a socket that is still connecting, as `net.connect` does, but uses `reachableLookup`. */
export function connectTcp(target: Target, resolve?: Resolver): Socket {
  const { connect } = process.getBuiltinModule("node:net");
  if (isIpAddress(target.host)) return connect({ ...target, host: withNamedZone(target.host) });
  const closed = new AbortController();
  const lookup = reachableLookup(target, resolve, closed.signal);
  return connect({ ...target, lookup, autoSelectFamily: false }).once("close", () => closed.abort());
}
