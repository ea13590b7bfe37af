/** Signs JSON Web Tokens as an external issuer would, with boundary values in each claim. */
import { createHmac } from "node:crypto";
import { integers, lengths } from "./cases.js";

/** The members' HS256 key. */
export const tokenSecret = "a secret for tests";

/** The name and JSON text of each member of an object, with one character per byte. Names may repeat. */
type Members = readonly (readonly [name: string, json: string])[];

const encode = (members: Members): string =>
  Buffer.from(`{${members.map(([name, json]) => `"${name}":${json}`).join()}}`, "latin1").toString("base64url");

function sign(header: Members, claims: Members): string {
  const text = `${encode(header)}.${encode(claims)}`;
  return `${text}.${createHmac("sha256", tokenSecret).update(text).digest("base64url")}`;
}

const validHeader: Members = [["alg", '"HS256"']];
const validClaims = (revision: string): Members => [
  ["username", '"root"'],
  ["revision", revision],
];

export const rootToken = (authRevision: string): string => sign(validHeader, validClaims(authRevision));

const jsonValues: readonly string[] = [
  ...integers.map(String),
  ...["0.5", "-0.5", "1.5", "-0", "1e19", "1e308", "-1e308", "1e999", String(2n ** 64n), "null", "true", "[]", "{}"],
  ...['""', '"1"', '"u"', '"\\u0000"', '"\\ud800"', '"\xff"', '"\xef\xbb\xbfroot"', '"__proto__"', '"none"'],
  // Node.js cannot send a header for the longest strings.
  ...lengths.filter((length) => length < 10_000).map((length) => `"${"n".repeat(length)}"`),
  `${"[".repeat(2000)}${"]".repeat(2000)}`,
];

export interface TokenCase {
  readonly label: string;
  readonly build: (authRevision: string) => string;
}

/** Returns a case for each value of each claim and header parameter, and for their absence and duplication. */
export function tokenCases(): TokenCase[] {
  const changesOf = (name: string): (readonly [string, (members: Members) => Members])[] => {
    const without = (members: Members): Members => members.filter(([other]) => other !== name);
    return [
      ["absent", without],
      ["twice", (members) => [[name, "null"], ...members]],
      ...jsonValues.map((json) => [json, (members: Members): Members => [...without(members), [name, json]]] as const),
    ];
  };
  const labelOf = (name: string, value: string): string =>
    `token ${name}: ${value.length > 30 ? `${value.slice(0, 3)}… of ${value.length} bytes` : value}`;
  return [
    ...["username", "revision", "exp", "nbf", "iat", "aud"].flatMap((name) =>
      changesOf(name).map(([value, change]) => ({
        label: labelOf(name, value),
        build: (revision: string) => sign(validHeader, change(validClaims(revision))),
      })),
    ),
    ...changesOf("alg").map(([value, change]) => ({
      label: labelOf("alg", value),
      build: (revision: string) => sign(change(validHeader), validClaims(revision)),
    })),
  ];
}
