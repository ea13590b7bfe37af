import assert from "node:assert/strict";
import { test } from "node:test";
import { renewalTimeMs, renewedTokens } from "./tokens.js";

const jwt = (exp: number): string => `e30.${Buffer.from(JSON.stringify({ exp })).toString("base64url")}.c2ln`;

test("a JWT is replaced halfway to its expiry, and other tokens are not", () => {
  assert.equal(renewalTimeMs(jwt(1300), 1_000_000), 1_150_000);
  assert.equal(renewalTimeMs(jwt(900), 1_000_000), Infinity);
  assert.equal(renewalTimeMs("WxkCmRGpZvTqLhyd.17", 1_000_000), Infinity);
});

test("a rejected token is replaced, also after a failed login", async () => {
  let logins = 0;
  const issuer = {
    login: () => (++logins === 1 ? Promise.reject(new Error("no leader")) : Promise.resolve("second")),
    rejects: (token: string) => Promise.resolve(token === "first"),
  };
  const stop = new AbortController();
  const tokens: string[] = [];
  for await (const token of renewedTokens("first", issuer, stop.signal)) if (tokens.push(token) === 2) stop.abort();
  assert.deepEqual(tokens, ["first", "second"]);
});
