/** Parses --prefix-rates and --user-rates, which limit the key-value requests per second that a member serves. */
import { OptionValueError } from "./option-value-error.js";

export interface RequestRate {
  readonly of: "prefix" | "user";
  /** The key prefix or username, as bytes because a prefix need not be text. */
  readonly name: Buffer;
  readonly perSecond: number;
}

/** Returns the configured rate limits. Throws OptionValueError. */
export function requestRates(options: {
  readonly prefixRates: readonly string[];
  readonly userRates: readonly string[];
}): readonly RequestRate[] {
  const { prefixRates, userRates } = options;
  return [...prefixRates.map((text) => parseRate("prefix", text)), ...userRates.map((text) => parseRate("user", text))];
}

function parseRate(of: RequestRate["of"], text: string): RequestRate {
  const [, name, perSecond] = /^(.+?)\s*=\s*([1-9]\d{0,8})$/s.exec(text) ?? [];
  if (name !== undefined) return { of, name: Buffer.from(name), perSecond: Number(perSecond) };
  const example = of === "prefix" ? "/shop/=100" : "alice=100";
  throw new OptionValueError(`--${of}-rates: invalid rate ${JSON.stringify(text)}, expected a value like ${example}`);
}
