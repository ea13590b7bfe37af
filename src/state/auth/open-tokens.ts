/**
 * Creates the token provider selected by --auth-token: "simple", or "jwt" with options, as in
 * "jwt,sign-method=RS256,…".
 */
import { readFileSync } from "node:fs";
import type { Logger } from "../../platform/base/index.js";
import { parseDurationMs } from "../../platform/config/index.js";
import { ErrAuthFailed, ErrInvalidAuthOptions } from "../../proto/errors/index.js";
import { isSignMethod, JwtTokens } from "./jwt-tokens.js";
import { SimpleTokens } from "./simple-tokens.js";
import type { Tokens } from "./tokens.js";

const jwtTtl = "5m";
const jwtOptions = new Set(["sign-method", "pub-key", "priv-key", "ttl"]);

/** The provider for --auth-token="": issues no tokens and accepts none. */
const noTokens: Tokens = {
  find: () => null,
  isValid: () => false,
  indexOf: () => null,
  newPrefix: () => "",
  loggedIn: () => {},
  tokenFor: () => {
    throw new ErrAuthFailed();
  },
  invalidateUser: () => {},
  clear: () => {},
  tick: () => {},
};

interface TokenDependencies {
  /** --auth-token-ttl. */
  readonly ttlSeconds: number;
  readonly logger: Logger;
}

/** Parses the value of --auth-token and returns its provider. Throws ErrInvalidAuthOptions or JwtKeyError. */
export function openTokens(text: string, { ttlSeconds, logger }: TokenDependencies): Tokens {
  const [kind = "", ...pairs] = text.split(",");
  const options = new Map<string, string>();
  for (const pair of pairs) {
    const [name = "", value, ...more] = pair.split("=");
    if (value === undefined || more.length > 0 || options.has(name)) {
      logger.error("invalid token option", { option: text });
      throw new ErrInvalidAuthOptions();
    }
    options.set(name, value);
  }
  switch (kind) {
    case "simple":
      logger.warn("simple token is not cryptographically signed");
      return new SimpleTokens(ttlSeconds * 1000, () => performance.now());
    case "jwt":
      return openJwt(options, logger);
    case "":
      return noTokens;
    default:
      logger.warn("unknown token type", { type: kind, error: ErrInvalidAuthOptions.message });
      throw new ErrInvalidAuthOptions();
  }
}

function openJwt(options: ReadonlyMap<string, string>, logger: Logger): Tokens {
  const unknown = [...options.keys()].filter((name) => !jwtOptions.has(name));
  const read = (name: string): Uint8Array => (options.get(name) ? readFileSync(options.get(name)!) : new Uint8Array(0));
  const signMethod = options.get("sign-method") ?? "";
  let parsed;
  try {
    const ttlMs = parseDurationMs(options.get("ttl") || jwtTtl);
    parsed = { signMethod, ttlMs, publicKey: read("pub-key"), privateKey: read("priv-key") };
    if (!isSignMethod(signMethod)) throw new Error("auth: invalid auth signature method");
  } catch (error) {
    logger.error("problem loading JWT options", { error: (error as Error).message });
    throw new ErrInvalidAuthOptions();
  }
  if (unknown.length > 0) logger.warn("unknown JWT options", { keys: unknown });
  return new JwtTokens(parsed, () => Date.now(), logger);
}
