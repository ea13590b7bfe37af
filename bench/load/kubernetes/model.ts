/** The objects and writes that each node of a Kubernetes causes. docs/capacity.md describes the model. */

export interface Resource {
  readonly name: string;
  readonly objectsPerNode: number;
  /** Mean size of a value. Sizes vary from half to one and a half times this. */
  readonly bytes: number;
  readonly writesPerNodeSecond: number;
}

export const pods: Resource = { name: "pods", objectsPerNode: 10, bytes: 10_000, writesPerNodeSecond: 0.04 };
/** Events are only created. They are attached to leases, and no API server watches them. */
export const events: Resource = { name: "events", objectsPerNode: 90, bytes: 800, writesPerNodeSecond: 0.025 };
export const watchedResources: readonly Resource[] = [
  pods,
  { name: "leases", objectsPerNode: 1, bytes: 500, writesPerNodeSecond: 0.1 },
  { name: "nodes", objectsPerNode: 1, bytes: 10_000, writesPerNodeSecond: 0.003 },
];
export const resources: readonly Resource[] = [...watchedResources, events];

export const apiServers = 3;
export const namespaces = 500;
export const eventsPerLease = 1000;
export const eventTtlSeconds = 3600;
/** Share of the writes to existing pods that delete them. */
export const podDeleteShare = 1 / 7;
/** Time between Kubernetes' compactions. Each removes the history of the period before the last one. */
export const compactionPeriodSeconds = 300;

/** Size of a record without its value. */
const recordBytes = 100;

const sum = (of: (resource: Resource) => number): number => resources.reduce((total, each) => total + of(each), 0);

export const keysOf = (nodes: number): number => nodes * sum(({ objectsPerNode }) => objectsPerNode);

export const writesPerSecondOf = (nodes: number): number => nodes * sum((each) => each.writesPerNodeSecond);

/** Returns the size of the records of one node's objects, and of their history over some time. */
export const recordBytesPerNode = (historySeconds: number): number =>
  sum((each) => (each.objectsPerNode + historySeconds * each.writesPerNodeSecond) * (each.bytes + recordBytes));
