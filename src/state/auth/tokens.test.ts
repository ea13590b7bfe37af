import assert from "node:assert/strict";
import { createHmac, generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { ErrInvalidAuthOptions, ErrVerifyOnlyKey } from "../../proto/errors/index.js";
import { JwtKeyError } from "./jwt-keys.js";
import { JwtTokens } from "./jwt-tokens.js";
import { openTokens } from "./open-tokens.js";
import { SimpleTokens } from "./simple-tokens.js";
import { zeroRevision } from "./tokens.js";

const dir = temporaryDirOf({ after });

const file = (name: string, content: string): string => {
  const path = join(dir, name);
  writeFileSync(path, content);
  return path;
};
const open = (text: string) => openTokens(text, { ttlSeconds: 300, logger: silentLogger });

test("a simple token stays valid while it is used, until the password changes", () => {
  let now = 0;
  const tokens = new SimpleTokens(10_000, () => now);
  tokens.loggedIn("alice", "abc.7");
  tokens.loggedIn("bob", "def.8");
  for (; now < 30_000; now += 1000) {
    tokens.tick();
    assert.deepEqual(tokens.find("abc.7")?.user, "alice");
  }
  assert.equal(tokens.find("def.8"), null, "it was not used");
  tokens.invalidateUser("bob");
  assert.ok(tokens.find("abc.7"));
  tokens.invalidateUser("alice");
  assert.equal(tokens.find("abc.7"), null);
  assert.match(tokens.newPrefix(), /^[a-zA-Z]{16}$/);
  assert.deepEqual(
    ["a.12", "a", "a.b", "a.1.2", "a.-1"].map((text) => tokens.indexOf(text)),
    [12, null, null, null, null],
  );
});

const keyPairs = {
  RS: () => generateKeyPairSync("rsa", { modulusLength: 2048 }),
  PS: () => generateKeyPairSync("rsa", { modulusLength: 2048 }),
  ES256: () => generateKeyPairSync("ec", { namedCurve: "P-256" }),
  ES384: () => generateKeyPairSync("ec", { namedCurve: "P-384" }),
  ES512: () => generateKeyPairSync("ec", { namedCurve: "P-521" }),
  EdDSA: () => generateKeyPairSync("ed25519"),
};

for (const method of ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"]) {
  test(`${method}: a member with only the public key verifies tokens but cannot issue them`, () => {
    const make = keyPairs[method as keyof typeof keyPairs] ?? keyPairs[method.slice(0, 2) as "RS" | "PS"];
    const { publicKey, privateKey } = make();
    const pub = file(`${method}.pub`, publicKey.export({ type: "spki", format: "pem" }) as string);
    const priv = file(`${method}.key`, privateKey.export({ type: "pkcs8", format: "pem" }) as string);
    const signer = open(`jwt,sign-method=${method},priv-key=${priv},pub-key=${pub},ttl=1m`);
    const reader = open(`jwt,sign-method=${method},pub-key=${pub}`);
    const token = signer.tokenFor("alice", "", 12);
    for (const tokens of [signer, reader]) {
      const { user, revision } = tokens.find(token)!;
      assert.deepEqual([user, revision], ["alice", 12]);
      assert.equal(tokens.find(token.slice(0, -8) + "AAAAAAAA"), null);
      assert.equal(tokens.find(`${token}.x`), null);
    }
    assert.throws(() => reader.tokenFor("alice", "", 1), ErrVerifyOnlyKey);
  });
}

test("HS256: matches etcd's header and claims, and rejects expired tokens and those of another method", () => {
  let now = 1_000_500;
  const make = (signMethod: string): JwtTokens =>
    new JwtTokens(
      { signMethod, publicKey: new Uint8Array(0), privateKey: Buffer.from("secret"), ttlMs: 60_000 },
      () => now,
      silentLogger,
    );
  const tokens = make("HS256");
  const token = tokens.tokenFor("alice", "", 3);
  const [header, claims] = token.split(".").map((part) => Buffer.from(part, "base64url").toString());
  assert.deepEqual([header, claims], ['{"alg":"HS256","typ":"JWT"}', '{"exp":1060,"revision":3,"username":"alice"}']);
  assert.ok(tokens.find(token));
  assert.equal(make("HS512").find(token), null);
  for (const method of ["HS384", "HS512"]) {
    const own = make(method);
    assert.equal(own.find(own.tokenFor("alice", "", 3))?.user, "alice");
  }
  now += 60_000;
  assert.equal(tokens.find(token), null);
});

test("rejects invalid --auth-token values as etcd does", () => {
  const wrong = [
    "other",
    "jwt",
    "jwt,sign-method=none",
    "simple,x",
    "jwt,ttl=1m,ttl=2m",
    "jwt,sign-method=HS256,ttl=x",
  ];
  for (const text of [...wrong, `jwt,sign-method=HS256,priv-key=${dir}/none`])
    assert.throws(() => open(text), ErrInvalidAuthOptions, text);
  assert.throws(() => open("jwt,sign-method=RS256"), JwtKeyError);
  const [one, other] = [keyPairs.EdDSA(), keyPairs.EdDSA()];
  const pub = file("other.pub", other.publicKey.export({ type: "spki", format: "pem" }) as string);
  const priv = file("one.key", one.privateKey.export({ type: "pkcs8", format: "pem" }) as string);
  assert.throws(() => open(`jwt,sign-method=EdDSA,priv-key=${priv},pub-key=${pub}`), /don't match/);
  assert.throws(() => open(`jwt,sign-method=RS256,priv-key=${priv}`), JwtKeyError);
  assert.equal(open("").find("x"), null);
});

test("converts the numeric claims of an external issuer as etcd does", () => {
  const options = { signMethod: "HS256", publicKey: new Uint8Array(0), privateKey: Buffer.from("secret"), ttlMs: 1 };
  const tokens = new JwtTokens(options, () => 1_000_500, silentLogger);
  const revisionOf = (claims: string): number | undefined => {
    const parts = ['{"alg":"HS256"}', `{"username":"a",${claims}}`];
    const text = parts.map((part) => Buffer.from(part).toString("base64url")).join(".");
    return tokens.find(`${text}.${createHmac("sha256", "secret").update(text).digest("base64url")}`)?.revision;
  };
  const highest = Number.MAX_SAFE_INTEGER;
  const cases: Readonly<Record<string, number | undefined>> = {
    '"revision":18446744073709551615': highest,
    '"revision":-1': highest,
    '"revision":1e308': highest,
    '"revision":1e999': undefined,
    '"revision":2.5': 2,
    '"revision":0': zeroRevision,
    '"revision":2,"exp":0': 2,
    '"revision":2,"exp":1000.9': undefined,
    '"revision":2,"exp":1e19': undefined,
    '"revision":2,"nbf":1000.9': 2,
    '"revision":2,"nbf":1001': undefined,
  };
  for (const [claims, revision] of Object.entries(cases)) assert.equal(revisionOf(claims), revision, claims);
});
