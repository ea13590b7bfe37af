/** The keys that the benchmark writes. It deletes no key of any other form. */
import { resources } from "../kubernetes/model.js";

export const prefix = "etcd-ts-bench/";
/** A range that contains all of the benchmark's keys. It may contain others too. */
export const ownRange = [`${prefix}0`, `${prefix}:`] as const;
/** Exists while a run is alive. */
export const lockKey = `${prefix}0/running`;

const kubernetesKey = `0/(${resources.map(({ name }) => name).join("|")})/namespace-\\d+/object-\\d+-\\d+`;
const loadKey = new RegExp(`^${prefix}(\\d{12}|${kubernetesKey})$`);

/** Returns whether the scenarios or --kubernetes write keys of this form. */
export const isLoadKey = (key: string): boolean => loadKey.test(key);

export const isOwnKey = (key: string): boolean => key === lockKey || isLoadKey(key);

export const keysText = (count: number): string => `${count.toLocaleString("en-US")} key${count === 1 ? "" : "s"}`;
