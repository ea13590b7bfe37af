/** The keys and lease IDs of the load. */
import { namespaces, type Resource } from "./model.js";

/** Prefix of all keys. It lies within the range that the benchmark's other loads use and clean. */
export const keyPrefix = "etcd-ts-bench/0/";

export const resourcePrefix = ({ name }: Resource): string => `${keyPrefix}${name}/`;

export const namespacePrefix = (resource: Resource, object: number): string =>
  `${resourcePrefix(resource)}namespace-${object % namespaces}/`;

/** Returns the end of the range of a prefix that ends with a slash. */
export const endOf = (prefix: string): string => `${prefix.slice(0, -1)}0`;

/**
 * Consecutive lease IDs, which all threads draw from one counter. The client chooses them, so that it can also revoke a
 * lease whose grant has not returned.
 */
export interface LeaseIds {
  readonly first: bigint;
  readonly count: Int32Array;
}

export const newLeaseIds = (): LeaseIds => ({
  first: BigInt(1 + Math.floor(Math.random() * 2 ** 38)) << 24n,
  count: new Int32Array(new SharedArrayBuffer(4)),
});

export const nextLeaseId = ({ first, count }: LeaseIds): bigint => first + BigInt(Atomics.add(count, 0, 1));

export const usedLeaseIds = ({ first, count }: LeaseIds): bigint[] =>
  Array.from({ length: Atomics.load(count, 0) }, (_, i) => first + BigInt(i));
