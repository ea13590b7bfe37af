/**
 * JSON Web Tokens (RFC 7519). The member that handles a login signs the token, and any member with the key can verify
 * it. A token contains the user name, auth revision and expiry time. A member with only a public key verifies tokens
 * but cannot issue them.
 */
import { constants, createHmac, createPublicKey, type KeyObject, sign, timingSafeEqual, verify } from "node:crypto";
import type { Logger } from "../../platform/base/index.js";
import { ErrVerifyOnlyKey, EtcdError, GrpcCode } from "../../proto/errors/index.js";
import { JwtKeyError, readKey } from "./jwt-keys.js";
import { type TokenOwner, type Tokens, zeroRevision } from "./tokens.js";

/** Maximum number of verified tokens that are cached to avoid verifying them again. */
const cachedTokensMax = 10_000;

interface Claims extends TokenOwner {
  readonly expiresAtMs: number;
}

interface Method {
  readonly family: "hmac" | "rsa" | "pss" | "ecdsa" | "eddsa";
  /** Hash algorithm, or null if the key type implies it. */
  readonly hash: string | null;
  /** Curve name, for ECDSA only. */
  readonly curve?: string;
}

/** Signing methods by their `alg` name (RFC 7518, RFC 8037). */
const methods: Readonly<Record<string, Method>> = {
  HS256: { family: "hmac", hash: "sha256" },
  HS384: { family: "hmac", hash: "sha384" },
  HS512: { family: "hmac", hash: "sha512" },
  RS256: { family: "rsa", hash: "sha256" },
  RS384: { family: "rsa", hash: "sha384" },
  RS512: { family: "rsa", hash: "sha512" },
  PS256: { family: "pss", hash: "sha256" },
  PS384: { family: "pss", hash: "sha384" },
  PS512: { family: "pss", hash: "sha512" },
  ES256: { family: "ecdsa", hash: "sha256", curve: "prime256v1" },
  ES384: { family: "ecdsa", hash: "sha384", curve: "secp384r1" },
  ES512: { family: "ecdsa", hash: "sha512", curve: "secp521r1" },
  EdDSA: { family: "eddsa", hash: null },
};

/** The JWT options of --auth-token. Keys are the raw file contents, and are empty if no file was given. */
interface JwtOptions {
  readonly signMethod: string;
  readonly publicKey: Uint8Array;
  readonly privateKey: Uint8Array;
  readonly ttlMs: number;
}

/** Returns whether `name` is a supported signing method. */
export function isSignMethod(name: string): boolean {
  return Object.hasOwn(methods, name);
}

const keyTypes = { rsa: "rsa", pss: "rsa", ecdsa: "ec", eddsa: "ed25519" } as const;

function encode(value: unknown): string {
  return Buffer.from(JSON.stringify(value)).toString("base64url");
}

/** `JSON.parse` turns a number beyond the range of a double into an infinity. etcd rejects such a token. */
function rejectInfinity(_name: string, value: unknown): unknown {
  if (value === Infinity || value === -Infinity) throw new RangeError("a number is out of range");
  return value;
}

function decode(segment: string): Record<string, unknown> | null {
  if (!/^[A-Za-z0-9_-]*$/.test(segment)) return null;
  try {
    const value = JSON.parse(Buffer.from(segment, "base64url").toString(), rejectInfinity) as unknown;
    return typeof value === "object" ? (value as Record<string, unknown> | null) : null;
  } catch {
    return null;
  }
}

/**
 * Converts the `revision` claim, which an external issuer may set to any number. etcd converts it to a uint64, so a
 * negative one wraps around. Every value above 2^53 - 1 compares like that value with a real auth revision.
 */
function revisionOf(claim: number): number {
  const whole = Math.trunc(claim);
  if (whole === 0) return zeroRevision;
  return whole < 0 ? Number.MAX_SAFE_INTEGER : Math.min(whole, Number.MAX_SAFE_INTEGER);
}

/** The Unix time, in seconds, at which Go's clock overflows. It counts the seconds since the year 1 in an int64. */
const overflowSeconds = 2 ** 63 - 62_135_596_800;

/** Converts a time claim. As in etcd, fractions are dropped, and a time that overflows lies in the past. */
function timeMsOf(seconds: number): number {
  return seconds >= overflowSeconds ? -Infinity : Math.trunc(seconds) * 1000;
}

export class JwtTokens implements Tokens {
  readonly #name: string;
  readonly #method: Method;
  readonly #ttlMs: number;
  readonly #wallMs: () => number;
  readonly #logger: Logger;
  /** The secret, for HMAC methods. */
  readonly #secret: Uint8Array;
  readonly #private: KeyObject | null = null;
  readonly #public: KeyObject | null = null;
  readonly #cache = new Map<string, Claims>();

  /** Loads the keys. Throws JwtKeyError if they are unusable. */
  constructor({ signMethod, publicKey, privateKey, ttlMs }: JwtOptions, wallMs: () => number, logger: Logger) {
    const method = methods[signMethod]!;
    this.#name = signMethod;
    this.#method = method;
    this.#ttlMs = ttlMs;
    this.#wallMs = wallMs;
    this.#logger = logger;
    this.#secret = privateKey;
    const isMissing = privateKey.length === 0 && (method.family === "hmac" || publicKey.length === 0);
    if (isMissing) throw new JwtKeyError("auth: missing key data");
    if (method.family === "hmac") return;
    const type = keyTypes[method.family];
    this.#private = readKey(privateKey, "private", type);
    const configuredPublic = readKey(publicKey, "public", type);
    this.#public = this.#private === null ? configuredPublic : createPublicKey(this.#private);
    if (configuredPublic !== null && !configuredPublic.equals(this.#public!))
      throw new JwtKeyError("auth: public and private keys don't match");
  }

  find(token: string): TokenOwner | null {
    const claims = this.#cache.get(token) ?? this.#verifyAndCache(token);
    if (claims === null || this.isValid(claims)) return claims;
    this.#cache.delete(token);
    this.#logger.warn("failed to parse a JWT token", { error: "token has invalid claims: token is expired" });
    return null;
  }

  isValid(owner: TokenOwner): boolean {
    // The cast is safe because every owner passed here came from `find`.
    return (owner as Claims).expiresAtMs > this.#wallMs();
  }

  indexOf(): null {
    return null;
  }

  newPrefix(): string {
    return "";
  }

  loggedIn(): void {}

  tokenFor(username: string, _simple: string, revision: number): string {
    if (this.#method.family !== "hmac" && this.#private === null) throw new ErrVerifyOnlyKey();
    const exp = Math.floor((this.#wallMs() + this.#ttlMs) / 1000);
    const text = `${encode({ alg: this.#name, typ: "JWT" })}.${encode({ exp, revision, username })}`;
    return `${text}.${Buffer.from(this.#sign(text)).toString("base64url")}`;
  }

  invalidateUser(): void {}

  clear(): void {}

  tick(): void {}

  #verifyAndCache(token: string): Claims | null {
    const [header = "", claims = "", signature = "", ...more] = token.split(".");
    const isAuthentic =
      more.length === 0 &&
      decode(header)?.["alg"] === this.#name &&
      /^[A-Za-z0-9_-]+$/.test(signature) &&
      this.#verifySignature(`${header}.${claims}`, Buffer.from(signature, "base64url"));
    const owner = isAuthentic ? this.#ownerOf(decode(claims) ?? {}) : null;
    if (owner === null)
      this.#logger.warn("failed to parse a JWT token", { error: "token is malformed or its signature is invalid" });
    else {
      if (this.#cache.size >= cachedTokensMax) this.#cache.clear();
      this.#cache.set(token, owner);
    }
    return owner;
  }

  #ownerOf(claims: Record<string, unknown>): Claims | null {
    const { username: user, revision, exp = 0, nbf = 0 } = claims;
    if (typeof user !== "string" || typeof revision !== "number") return null;
    if (typeof exp !== "number" || typeof nbf !== "number" || timeMsOf(nbf) > this.#wallMs()) return null;
    return { user, revision: revisionOf(revision), expiresAtMs: exp === 0 ? Infinity : timeMsOf(exp) };
  }

  #sign(text: string): Uint8Array {
    const { family, hash } = this.#method;
    if (family === "hmac") return createHmac(hash!, this.#secret).update(text).digest();
    this.#checkCurve();
    return sign(hash, Buffer.from(text), { key: this.#private!, ...signatureOptions(family, true) });
  }

  #verifySignature(text: string, signature: Uint8Array): boolean {
    const { family, hash } = this.#method;
    if (family === "hmac") {
      const expected = this.#sign(text);
      return expected.length === signature.length && timingSafeEqual(expected, signature);
    }
    const options = { key: this.#public!, ...signatureOptions(family, false) };
    return this.#hasCurve && verify(hash, Buffer.from(text), options, signature);
  }

  get #hasCurve(): boolean {
    const { curve } = this.#method;
    return curve === undefined || this.#public!.asymmetricKeyDetails?.namedCurve === curve;
  }

  #checkCurve(): void {
    if (!this.#hasCurve) throw new EtcdError(GrpcCode.Unknown, "key is invalid");
  }
}

/**
 * ECDSA signatures are the two integers concatenated (RFC 7518 §3.4). The PSS salt is as long as the hash (§3.5). Like
 * etcd, verification accepts any salt length.
 */
function signatureOptions(family: Method["family"], signs: boolean): object {
  if (family === "ecdsa") return { dsaEncoding: "ieee-p1363" };
  if (family !== "pss") return {};
  const saltLength = signs ? constants.RSA_PSS_SALTLEN_DIGEST : constants.RSA_PSS_SALTLEN_AUTO;
  return { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength };
}
