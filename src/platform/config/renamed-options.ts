/**
 * Deprecated aliases: the `--experimental-*` options of etcd 3.5 and 3.6 that became another option or a feature gate.
 * etcd 3.7 rejects them, but installers such as kubeadm 1.33 still write them.
 */
import type { GateName } from "./feature-gates.js";
import type { ConfigWarning } from "./ignored-settings.js";
import { boolean, type Option } from "./kinds.js";
import { options, type OptionName } from "./options.js";

type Alias = `experimental-${string}`;

/** A name under which a flag, a variable or the configuration file can set something. */
export type SettingName = OptionName | Alias;

/** The options whose name has only lost the prefix. */
const renamed: readonly OptionName[] = [
  "bootstrap-defrag-threshold-megabytes",
  "compact-hash-check-time",
  "compaction-batch-limit",
  "compaction-sleep-interval",
  "corrupt-check-time",
  "distributed-tracing-address",
  "distributed-tracing-instance-id",
  "distributed-tracing-sampling-rate",
  "distributed-tracing-service-name",
  "downgrade-check-time",
  "enable-distributed-tracing",
  "memory-mlock",
  "peer-skip-client-san-verification",
  "snapshot-catchup-entries",
  "warning-apply-duration",
  "warning-unary-request-duration",
  "watch-progress-notify-interval",
];

const gates: ReadonlyMap<Alias, GateName> = new Map([
  ["experimental-compact-hash-check-enabled", "CompactHashCheck"],
  ["experimental-enable-lease-checkpoint", "LeaseCheckpoint"],
  ["experimental-enable-lease-checkpoint-persist", "LeaseCheckpointPersist"],
  ["experimental-initial-corrupt-check", "InitialCorruptCheck"],
  ["experimental-stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"],
  ["experimental-txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"],
]);

const aliasOf = (name: OptionName): Alias => `experimental-${name}`;

/** etcd's configuration file spells one of the keys differently. */
const fileKeyOf = (name: OptionName): string => aliasOf(name).replace("catchup", "catch-up");

/** All options and aliases. The cast erases the types of their values, which only `Config` needs. */
export const settings = new Map<string, unknown>([
  ...Object.entries(options),
  ...renamed.map((name) => [aliasOf(name), { ...options[name], yaml: [fileKeyOf(name)] }] as const),
  ...[...gates.keys()].map((alias) => [alias, boolean({ section: "features", default: false, help: "" })] as const),
]) as ReadonlyMap<string, unknown> as ReadonlyMap<SettingName, Option<unknown>>;

export const isSetting = (name: string): name is SettingName => settings.has(name as SettingName);

/** Returns the values by their current names, which take precedence over aliases. Adds a warning for each alias. */
export function resolveAliases(
  given: ReadonlyMap<SettingName, unknown>,
  warnings: ConfigWarning[],
): Map<OptionName, unknown> {
  const values = new Map([...given].filter((entry): entry is [OptionName, unknown] => entry[0] in options));
  const warn = (alias: Alias, replacement: string): unknown =>
    warnings.push({
      message: "flag is deprecated, and etcd 3.7 rejects it",
      fields: { flag: `--${alias}`, replacement },
    });
  for (const name of renamed) {
    if (!given.has(aliasOf(name))) continue;
    warn(aliasOf(name), `--${name}`);
    if (!values.has(name)) values.set(name, given.get(aliasOf(name)));
  }
  for (const [alias, gate] of gates) {
    if (!given.has(alias)) continue;
    const pair = `${gate}=${given.get(alias) === true}`;
    warn(alias, `--feature-gates=${pair}`);
    // The last value of a gate wins.
    values.set("feature-gates", [pair, values.get("feature-gates")].join());
  }
  return values;
}
