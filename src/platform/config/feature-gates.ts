/** Parses --feature-gates and looks up etcd's feature gates by name. */
import { parseBoolean, text, type Option } from "./kinds.js";
import { OptionValueError } from "./option-value-error.js";

/** The feature gates of etcd 3.7 and their defaults. */
const gateDefaults = {
  AllAlpha: false,
  AllBeta: false,
  StopGRPCServiceOnDefrag: false,
  InitialCorruptCheck: false,
  CompactHashCheck: false,
  TxnModeWriteWithSharedBuffer: true,
  LeaseCheckpoint: false,
  LeaseCheckpointPersist: false,
  SetMemberLocalAddr: false,
  FastLeaseKeepAlive: true,
  PriorityRequest: false,
} as const;
export type GateName = keyof typeof gateDefaults;

/** Gates in the BETA stage. All others are ALPHA. */
const betaGates: ReadonlySet<string> = new Set(["AllBeta", "FastLeaseKeepAlive", "TxnModeWriteWithSharedBuffer"]);

/** The state of one gate, as reported in metrics. */
interface FeatureGate {
  readonly name: GateName;
  readonly stage: "ALPHA" | "BETA";
  readonly isOn: boolean;
}

/** Returns the state of every gate, given the value of --feature-gates. */
export function featureGateStates(value: string): FeatureGate[] {
  const overrides = parseGatePairs(value);
  return Object.entries(gateDefaults).map(([name, defaultValue]) => ({
    name: name as GateName,
    stage: betaGates.has(name) ? "BETA" : "ALPHA",
    isOn: overrides.get(name) ?? defaultValue,
  }));
}

/** Returns whether a feature gate is enabled. */
export function hasFeature({ featureGates: value }: { readonly featureGates: string }, gate: GateName): boolean {
  return parseGatePairs(value).get(gate) ?? gateDefaults[gate];
}

/** Parses "Name=true,Other=false". If a gate is listed twice, the last value wins. */
function parseGatePairs(value: string): Map<string, boolean> {
  const pairs = value.split(",").filter((pair) => pair.trim() !== "");
  return new Map(pairs.map(readGate));
}

/** One help line per gate, in etcd's format. */
export const gateLines: readonly string[] = featureGateStates("")
  .map(({ name, stage, isOn }) => `${name}=true|false (${stage} - default=${isOn})`)
  .toSorted();

function readGate(pair: string): readonly [string, boolean] {
  const at = pair.indexOf("=");
  if (at < 0) throw new OptionValueError(`missing bool value for ${pair.trim()}`);
  const [name, value] = [pair.slice(0, at).trim(), pair.slice(at + 1).trim()];
  try {
    return [name, parseBoolean(value)];
  } catch {
    throw new OptionValueError(
      `invalid value of ${pair.trim()}, err: strconv.ParseBool: parsing ${JSON.stringify(value)}: invalid syntax`,
    );
  }
}

/**
 * Validates and normalizes the option's value. The result lists only the gates that differ from their defaults, and may
 * be empty. Throws OptionValueError.
 */
export function normalizeGates(value: string): string {
  const requested = parseGatePairs(value);
  const unknown = [...requested.keys()].find((name) => !Object.hasOwn(gateDefaults, name));
  if (unknown !== undefined) throw new OptionValueError(`unrecognized feature gate: ${unknown}`);
  const defaults = featureGateStates("");
  return defaults
    .map(({ name, stage, isOn }) => {
      // AllAlpha and AllBeta apply to the gates of their stage that are not listed explicitly.
      const wanted = requested.get(name) ?? requested.get(stage === "BETA" ? "AllBeta" : "AllAlpha");
      return wanted === undefined || wanted === isOn ? "" : `${name}=${wanted}`;
    })
    .filter((pair) => pair !== "")
    .join(",");
}

/** Defines the --feature-gates option. Its value is validated but not yet normalized. */
export function featureGates(spec: Parameters<typeof text>[0]): Option<string> {
  const base = text({ ...spec, lines: gateLines });
  const parse = (value: string): string => {
    normalizeGates(value);
    return value;
  };
  return { ...base, parse, fromYaml: (value) => parse(base.fromYaml(value)) };
}
