/**
 * Compares peer URLs at startup, where a host name and its address count as equal. In Kubernetes a pod's name often
 * resolves only some seconds after the pod has started, so names are retried for as long as etcd does.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { canonicalHost, parseEndpoint, tryParse, type Logger } from "../../platform/base/index.js";
import { resolveHost } from "../../platform/native/index.js";
import { urlsOf } from "../../state/membership/index.js";

const waitMsMax = 30_000;
const retryMs = 1000;

/** Resolves host names during one start. All lookups share one deadline. */
export class StartupResolver {
  readonly #logger: Logger;
  readonly #resolve: typeof resolveHost;
  readonly #deadline: number;

  constructor(logger: Logger, resolve = resolveHost, waitMs = waitMsMax) {
    this.#logger = logger;
    this.#resolve = resolve;
    this.#deadline = performance.now() + waitMs;
  }

  /** Repeats `attempt` until it reports no failures or the deadline has passed, and returns its last result. */
  async retry<T>(attempt: (failures: Error[]) => Promise<T>): Promise<T> {
    for (;;) {
      const failures: Error[] = [];
      const result = await attempt(failures);
      if (failures.length === 0 || performance.now() + retryMs > this.#deadline) return result;
      for (const error of new Set(failures.map(({ message }) => message)))
        this.#logger.warn("failed to resolve URL Host", { "retry-interval": "1s", error });
      await sleep(retryMs);
    }
  }

  /** Returns the addresses of a URL's host. If there are none, the error is added to `failures`. */
  addressesOf(hostname: string, failures: Error[]): Promise<readonly string[]> {
    return this.#resolve(hostname).catch((error: Error) => {
      failures.push(error);
      return [];
    });
  }

  /**
   * Returns the candidate whose peer URLs resolve to the same endpoints as `urls`. Identical URLs match without a
   * lookup.
   */
  async find<T extends { readonly peerURLs: readonly string[] }>(
    candidates: readonly T[],
    urls: readonly string[],
  ): Promise<T | undefined> {
    const literal = candidates.find((candidate) => urlsOf(candidate) === urlsOf({ peerURLs: urls }));
    if (literal !== undefined) return literal;
    return this.retry(async (failures) => {
      const verdicts = await Promise.all(candidates.map(({ peerURLs }) => this.#areEqual(peerURLs, urls, failures)));
      const found = candidates[verdicts.indexOf(true)];
      // Lookup failures for the other candidates no longer matter.
      if (found !== undefined) failures.length = 0;
      return found;
    });
  }

  async #areEqual(a: readonly string[], b: readonly string[], failures: Error[]): Promise<boolean> {
    if (a.length !== b.length) return false;
    const pairs = await Promise.all(a.map((one) => Promise.all(b.map((other) => this.#isSame(one, other, failures)))));
    return pairs.every((row) => row.includes(true)) && b.every((_, i) => pairs.some((row) => row[i]));
  }

  /**
   * Returns whether two URLs name the same endpoint. A host name can have several addresses in any order, and one in
   * common is enough.
   */
  async #isSame(a: string, b: string, failures: Error[]): Promise<boolean> {
    if (a === b) return true;
    const [one, other] = [a, b].map((url) => (/^https?:/.test(url) ? tryParse(parseEndpoint, url) : undefined));
    if (one === undefined || other === undefined) return false;
    if (one.isSecure !== other.isSecure || one.port !== other.port) return false;
    const [these, those] = await Promise.all(
      [one, other].map(({ host }) => this.addressesOf(canonicalHost(host), failures)),
    );
    return these!.some((address) => those!.includes(address));
  }
}
