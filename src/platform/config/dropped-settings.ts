/**
 * Rejects security settings that a configuration file would leave without effect: flags and variables, which the file
 * overrides, and keys in the wrong place. A setting is accepted if the member has that value anyway.
 */
import { isDeepStrictEqual } from "node:util";
import { ConfigError } from "./config.js";
import type { Option } from "./kinds.js";
import { OptionValueError } from "./option-value-error.js";
import { options, type OptionName } from "./options.js";
import { settings, type SettingName } from "./renamed-options.js";

/** The options outside the sections "security" and "auth" that restrict access, or protect or record it. */
const otherSecurityOptions =
  /^(audit-|backup-(encryption|s3-sse)|discovery-(insecure|cert|key|cacert|user|password)|enable-grpc-gateway)/;

export const securityOptions: readonly OptionName[] = (Object.keys(options) as OptionName[]).filter(
  (name) => ["security", "auth"].includes(options[name].section) || otherSecurityOptions.test(name),
);

const tlsGroups = ["client-transport-security", "peer-transport-security"];

type Values = ReadonlyMap<SettingName, unknown>;

const optionOf = (name: OptionName): Option<unknown> => settings.get(name)!;
const pathOf = (name: OptionName): readonly string[] => optionOf(name).yaml ?? [name];
/** Makes `client_cert_auth` and `clientCertAuth` equal to `client-cert-auth`. */
const lettersOf = (key: string): string => key.toLowerCase().replace(/[-_]/g, "");

/** Returns whether a member with the file's `values` lacks a setting. One that restates the default asks for nothing. */
function isDropped(name: OptionName, value: unknown, values: Values): boolean {
  // With a CA file, the peer port always requires a certificate.
  if (name === "peer-client-cert-auth" && values.get("peer-trusted-ca-file")) return false;
  return ![values.get(name), optionOf(name).default].some((each) => isDeepStrictEqual(each, value));
}

const placeOf = (name: OptionName): string =>
  pathOf(name).length === 1 ? `the top-level key ${name}` : `the key ${pathOf(name).toReversed().join(" under ")}`;

/** Throws ConfigError if the file's `values` override a flag or a variable. `source` is its name. */
export function rejectOverridden(source: string, name: OptionName, value: unknown, values: Values): void {
  if (isDropped(name, value, values))
    throw new ConfigError(`${source} has no effect with a configuration file; use ${placeOf(name)} in the file`);
}

/** Returns the option that a key probably means. `group` is "" at the top level. */
function optionMeantBy(group: string, key: string): OptionName | undefined {
  const side = lettersOf(group).startsWith("peer") ? "peer" : "client";
  const word = lettersOf(key).replace(/^((?:peer)?)cafile$/, "$1trustedcafile");
  const isNested = (name: OptionName): boolean => lettersOf(pathOf(name).join()) === `${side}transportsecurity,${word}`;
  const named = (letters: string): OptionName | undefined => securityOptions.find((one) => lettersOf(one) === letters);
  return (
    securityOptions.find(isNested) ??
    (group === "" ? undefined : named(side + word)) ??
    named(word) ??
    named(side + word)
  );
}

/** Throws ConfigError if one of the file's top-level `entries`, or a key in one of its TLS groups, is ignored. */
export function rejectIgnoredKeys(
  path: string,
  entries: readonly (readonly [string, unknown])[],
  values: Values,
): void {
  const check = (group: string, key: string, value: unknown): void => {
    if (value === null || value === "") return;
    const name = optionMeantBy(group, key);
    const where = `${key}${group && ` under ${group}`} in ${path}`;
    // Every key of a TLS group is a security setting, so an unknown one is a typing error.
    if (name === undefined && group !== "" && value !== false) throw new ConfigError(`${where} is not a TLS setting`);
    // An option that is repeated at the top level has its usual meaning: the last value wins, or all are combined.
    if (name === undefined || (group === "" && pathOf(name).join() === key.toLowerCase())) return;
    if (isDropped(name, parsedOrRaw(name, value), values))
      throw new ConfigError(`${where} has no effect; set it once, with ${placeOf(name)}`);
  };
  for (const [key, value] of entries) {
    if (!tlsGroups.some((group) => lettersOf(group) === lettersOf(key))) check("", key, value);
    else for (const entry of Object.entries(value ?? {})) check(key, ...entry);
  }
}

function parsedOrRaw(name: OptionName, value: unknown): unknown {
  try {
    return optionOf(name).fromYaml(value);
  } catch (error) {
    if (!(error instanceof OptionValueError)) throw error;
    return value;
  }
}
