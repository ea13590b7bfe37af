/** Checks every JWT algorithm in both directions against jose, an independent implementation. */
import assert from "node:assert/strict";
import { constants, createSecretKey, generateKeyPairSync, randomBytes, sign, type KeyObject } from "node:crypto";
import { test } from "node:test";
import { jwtVerify, SignJWT } from "jose";
import { silentLogger } from "../../../src/platform/base/index.js";
import { JwtTokens } from "../../../src/state/auth/index.js";

interface KeyPair {
  readonly publicKey: KeyObject;
  readonly privateKey: KeyObject;
}

const secret = createSecretKey(randomBytes(64));
const hmac = { publicKey: secret, privateKey: secret };
const rsa = generateKeyPairSync("rsa", { modulusLength: 2048 });
const ec = (namedCurve: string): KeyPair => generateKeyPairSync("ec", { namedCurve });
const hashBits = [256, 384, 512];

const keyPairs: Readonly<Record<string, KeyPair>> = {
  ...Object.fromEntries(hashBits.map((bits) => [`HS${bits}`, hmac])),
  ...Object.fromEntries(hashBits.map((bits) => [`RS${bits}`, rsa])),
  ...Object.fromEntries(hashBits.map((bits) => [`PS${bits}`, rsa])),
  ES256: ec("P-256"),
  ES384: ec("P-384"),
  ES512: ec("P-521"),
  EdDSA: generateKeyPairSync("ed25519"),
};

function tokensOf(signMethod: string, wallMs: () => number = Date.now): JwtTokens {
  const key = keyPairs[signMethod]!.privateKey;
  const privateKey = key.type === "secret" ? key.export() : Buffer.from(key.export({ type: "pkcs8", format: "pem" }));
  return new JwtTokens({ signMethod, privateKey, publicKey: Buffer.alloc(0), ttlMs: 3_600_000 }, wallMs, silentLogger);
}

for (const [alg, { publicKey, privateKey }] of Object.entries(keyPairs)) {
  test(`${alg}: jose verifies our tokens, and we verify jose's`, async () => {
    const tokens = tokensOf(alg);
    const { payload } = await jwtVerify(tokens.tokenFor("alice", "", 7), publicKey, { algorithms: [alg] });
    assert.deepEqual([payload["username"], payload["revision"]], ["alice", 7]);
    const unsigned = new SignJWT({ username: "bob", revision: 9 }).setProtectedHeader({ alg }).setExpirationTime("1h");
    const owner = tokens.find(await unsigned.sign(privateKey));
    assert.deepEqual([owner?.user, owner?.revision], ["bob", 9]);
  });
}

for (const bits of hashBits) {
  test(`PS${bits}: a token with the longest salt is valid until it expires`, () => {
    let nowMs = 1_000_000;
    const tokens = tokensOf(`PS${bits}`, () => nowMs);
    const text = tokens.tokenFor("alice", "", 7).replace(/\.[^.]+$/, "");
    const options = { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: constants.RSA_PSS_SALTLEN_MAX_SIGN };
    const signature = sign(`sha${bits}`, Buffer.from(text), { key: rsa.privateKey, ...options });
    const token = `${text}.${signature.toString("base64url")}`;
    assert.equal(tokens.find(token)?.user, "alice");
    nowMs += 3_600_000;
    assert.equal(tokens.find(token), null);
  });
}
