/** --feature-gates: etcd's gates by name. */
import { parseBoolean, text, type Option } from "./kinds.js";
import { OptionValueError } from "./option-value-error.js";

/** etcd 3.7's gates and whether each is on without being asked for. */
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
type GateName = keyof typeof gateDefaults;

/** Gates that are no longer on trial; all others are ALPHA. */
const betaGates: ReadonlySet<string> = new Set(["AllBeta", "FastLeaseKeepAlive", "TxnModeWriteWithSharedBuffer"]);

/** One gate as metrics tell of it. */
interface FeatureGate {
  readonly name: GateName;
  readonly stage: "ALPHA" | "BETA";
  readonly isOn: boolean;
}

/** Every gate, with those of the option's value switched. */
export function featureGateStates(value: string): FeatureGate[] {
  const overrides = parseGatePairs(value);
  return Object.entries(gateDefaults).map(([name, defaultValue]) => ({
    name: name as GateName,
    stage: betaGates.has(name) ? "BETA" : "ALPHA",
    isOn: overrides.get(name) ?? defaultValue,
  }));
}

/** Whether the configuration has a feature on. */
export function hasFeature({ featureGates: value }: { readonly featureGates: string }, gate: GateName): boolean {
  return parseGatePairs(value).get(gate) ?? gateDefaults[gate];
}

/** Of one named twice, the last. */
function parseGatePairs(value: string): Map<string, boolean> {
  const pairs = value.split(",").filter((pair) => pair.trim() !== "");
  return new Map(pairs.map(readGate));
}

/** A line of the help for each gate, as etcd prints them. */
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

/** The gates that the text switches away from their default, as text; "" for none. Throws OptionValueError. */
function parseGates(value: string): string {
  const requested = parseGatePairs(value);
  const unknown = [...requested.keys()].find((name) => !Object.hasOwn(gateDefaults, name));
  if (unknown !== undefined) throw new OptionValueError(`unrecognized feature gate: ${unknown}`);
  const defaults = featureGateStates("");
  return defaults
    .map(({ name, stage, isOn }) => {
      // A group has those that are not named themselves.
      const wanted = requested.get(name) ?? requested.get(stage === "BETA" ? "AllBeta" : "AllAlpha");
      return wanted === undefined || wanted === isOn ? "" : `${name}=${wanted}`;
    })
    .filter((pair) => pair !== "")
    .join(",");
}

/** The option; its value names the gates that are not at their default. */
export function featureGates(spec: Parameters<typeof text>[0]): Option<string> {
  const base = text({ ...spec, lines: gateLines });
  return { ...base, parse: parseGates, fromYaml: (value) => parseGates(base.fromYaml(value)) };
}
