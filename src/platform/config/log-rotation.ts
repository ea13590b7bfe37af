/** Parses --log-rotation-config-json, which has the format of lumberjack, the rotation library that etcd uses. */
import type { Rotation } from "../base/index.js";
import { OptionValueError } from "./option-value-error.js";

/** The options that log rotation depends on. */
interface LogOptions {
  readonly enableLogRotation: boolean;
  readonly logRotationConfigJson: string;
  readonly logOutputs: readonly string[];
}

/** Log outputs that are not files, and so are never rotated. */
const streams: readonly string[] = ["default", "stderr", "stdout"];

const megabyte = 1 << 20;
const megabytesDefault = 100;

/** The Go type of each JSON field, as named in error messages. */
const types = { maxsize: "int", maxage: "int", maxbackups: "int", localtime: "bool", compress: "bool" } as const;
type Fields = { [Name in keyof typeof types]: (typeof types)[Name] extends "int" ? number : boolean };

/** Returns the rotation settings, or null if rotation is disabled. Throws OptionValueError with etcd's message. */
export function logRotation({ enableLogRotation, logRotationConfigJson, logOutputs }: LogOptions): Rotation | null {
  if (!enableLogRotation) return null;
  const files = logOutputs.filter((output) => !streams.includes(output));
  if (files.length > 1 || (files.length === 0 && logOutputs.length === 1))
    throw new OptionValueError("--log-outputs requires a single file path when --log-rotate-config-json is defined");
  return readRotation(logRotationConfigJson);
}

/** Parses rotation settings. Throws OptionValueError. */
export function readRotation(json: string): Rotation {
  const fields: Fields = { maxsize: 0, maxage: 0, maxbackups: 0, localtime: false, compress: false };
  for (const [key, value] of Object.entries(parseJsonObject(json)) as [string, unknown][]) {
    const name = key.toLowerCase();
    if (!Object.hasOwn(types, name) || value === null) continue;
    const type = types[name as keyof Fields];
    const hasValidType = type === "int" ? Number.isInteger(value) : typeof value === "boolean";
    if (!hasValidType)
      throw unmarshalError(
        `${goValueDescription(value, type)} into Go struct field logRotationConfig.Logger.${name} of type ${type}`,
      );
    Object.assign(fields, { [name]: value });
  }
  return {
    bytesMax: (fields.maxsize > 0 ? fields.maxsize : megabytesDefault) * megabyte,
    daysMax: Math.max(0, fields.maxage),
    backupsMax: Math.max(0, fields.maxbackups),
    isLocalTime: fields.localtime,
    isCompressed: fields.compress,
  };
}

function parseJsonObject(json: string): object {
  let value: unknown;
  try {
    value = JSON.parse(json);
  } catch (error) {
    const { message } = error as Error;
    const reason = message === "Unexpected end of JSON input" ? "unexpected end of JSON input" : message;
    throw new OptionValueError(`improperly formatted log rotation config: ${reason}`);
  }
  if (value === null) return {};
  if (typeof value !== "object" || Array.isArray(value))
    throw unmarshalError(`${goValueDescription(value, "")} into Go value of type embed.logRotationConfig`);
  return value;
}

function unmarshalError(what: string): OptionValueError {
  return new OptionValueError(`invalid log rotation config: json: cannot unmarshal ${what}`);
}

/** Describes a JSON value as Go's unmarshal errors do. If an int was expected, the offending number is included. */
function goValueDescription(value: unknown, expectedType: string): string {
  if (typeof value === "number") return expectedType === "int" ? `number ${value}` : "number";
  return typeof value === "boolean" ? "bool" : Array.isArray(value) ? "array" : typeof value;
}
