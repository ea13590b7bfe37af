/** Lists all the ways in which a scenario can differ from the default, and combines them with a seeded generator. */
import type { KeyObject } from "node:crypto";
import { der, pem, tag } from "../../../src/platform/tls/x509.test-support.js";
import type { Prng } from "../../support/index.js";
import { certificateChanges, slowChanges } from "./certificate-variations.js";
import { inDays, integer, keyOf, oid, sequence, type Draft } from "./certificate.js";
import { defaultScenario, draft, filesOf } from "./scenario.js";
import type { FileName, Files, Link, Scenario } from "./scenario.js";

type Change = (scenario: Scenario) => void;
type Selection = (path: readonly Link[]) => readonly Link[];

export interface Case {
  readonly name: string;
  readonly files: Files;
}

const set =
  (fields: Partial<Scenario>): Change =>
  (scenario) =>
    void Object.assign(scenario, fields);
const selfSigned = (one: Draft): Link => [one, one];
const unrelatedCa = (): Draft => draft("stranger", 30, true);

/** Inserts certificates into a file, after its first `position` certificates. */
const insert =
  (file: "presented" | "trusted", position: number, more: Selection): Change =>
  (scenario) => {
    const before = scenario[file];
    scenario[file] = (path) => before(path).toSpliced(position, 0, ...more(path));
  };

/** Returns a variant of the leaf's issuer or of the root, such as a renewal or key rotation leaves behind. */
const variantOf =
  (index: 1 | -1, fields: Partial<Draft>): Selection =>
  (path) => {
    const [original, issuer] = path.at(index)!;
    const copy = { ...original, serial: Buffer.of(99), ...fields };
    return [[copy, issuer === original ? copy : issuer]];
  };

const expired = { validity: [inDays(-9), inDays(-1)] } as const;

function hugeRsaKey(): Buffer {
  const key = sequence(der(tag.integer, Buffer.alloc(1025, 0x55)), integer(3));
  return sequence(sequence(oid("1.2.840.113549.1.1.1"), Buffer.of(5, 0)), der(tag.bitString, Buffer.of(0), key));
}

const signWithPss =
  (hash: Draft["hash"], saltBytes: number): Change =>
  ({ path: [leaf, issuer] }) => {
    issuer!.keyType = "rsa-2048";
    Object.assign(leaf!, { hash, saltBytes });
  };

const chainChanges: Readonly<Record<string, Change>> = {
  "RSA-PSS with SHA-256": signWithPss("sha256", 32),
  "RSA-PSS with SHA-512": signWithPss("sha512", 64),
  "RSA-PSS with a short salt": signWithPss("sha256", 20),
  "no key IDs at all": ({ path }) => path.forEach((one) => (one.hasKeyIds = false)),
  "policy A everywhere": ({ path }) => path.forEach(certificateChanges["policy A"]!),
  "four more CAs with the root's name": ({ path }) => {
    const { subject } = path.at(-1)!;
    path.splice(-1, 0, ...[0, 1, 2, 3].map((i) => ({ ...draft(`upper${i}`, 40 + i, true), subject })));
  },
  "leaf has its issuer's name": ({ path }) => void (path[0]!.subject = path[1]!.subject),
  "leaf has its issuer's key": ({ path }) => void (path[0]!.owner = path[1]!.owner),
  "presents only the leaf": set({ presented: (path) => path.slice(0, 1) }),
  "presents the root too": set({ presented: (path) => path }),
  "presents issuers in reverse": set({ presented: (path) => [path[0]!, ...path.slice(1).reverse()] }),
  "presents the leaf last": set({ presented: (path) => path.toReversed() }),
  "presents the leaf twice": insert("presented", 1, (path) => path.slice(0, 1)),
  "presents an unrelated CA": insert("presented", 1, () => [selfSigned(unrelatedCa())]),
  "presents a key of 8,199 bits": insert("presented", 1, () => [
    selfSigned({ ...unrelatedCa(), publicKey: hugeRsaKey }),
  ]),
  "presents an expired issuer first": insert("presented", 1, variantOf(1, expired)),
  "presents the issuer's old key first": insert("presented", 1, variantOf(1, { owner: "old" })),
  "presents an old key of every issuer first": insert("presented", 1, (path) =>
    path.slice(1, -1).map(([one, issuer]) => [{ ...one, serial: Buffer.of(99), owner: `old ${one.owner}` }, issuer]),
  ),
  "presents a cross-signed issuer first": insert("presented", 1, (path) => [[path[1]![0], unrelatedCa()]]),
  "presents 16 old keys of the issuer first": insert("presented", 1, (path) =>
    Array.from({ length: 16 }, (_, i) => variantOf(1, { owner: `old${i}` })(path)[0]!),
  ),
  "presents a cross-signed root": insert("presented", 9, (path) => [[path.at(-1)![0], unrelatedCa()]]),
  "trusts only the leaf": set({ trusted: (path) => path.slice(0, 1) }),
  "trusts only the issuer": set({ trusted: (path) => path.slice(1, 2) }),
  "trusts all issuers": set({ trusted: (path) => path.slice(1) }),
  "trusts only an unrelated CA": set({ trusted: () => [selfSigned(unrelatedCa())] }),
  "trusts only the root's old key": set({ trusted: variantOf(-1, { owner: "old" }) }),
  "trusts only a renewed root": set({ trusted: variantOf(-1, {}) }),
  "trusts an unrelated CA too": insert("trusted", 0, () => [selfSigned(unrelatedCa())]),
  "trusts an expired root too": insert("trusted", 0, variantOf(-1, expired)),
  "trusts the root's old key too": insert("trusted", 0, variantOf(-1, { owner: "old" })),
  "trusted self-signed leaf": (scenario) => {
    const only = [selfSigned(scenario.path[0]!)];
    Object.assign(scenario, { presented: () => only, trusted: () => only });
  },
  "untrusted self-signed leaf": set({ presented: (path) => [selfSigned(path[0]![0])] }),
};

const revoke =
  (index: number | null, crlFormat: Scenario["crlFormat"] = "der"): Change =>
  (scenario) => {
    const serials = index === null ? [] : [scenario.path.at(index)!.serial];
    Object.assign(scenario, { revoked: [Buffer.of(0x42), ...serials], crlFormat });
  };

const serverNames = ["127.0.0.1", "10.0.0.1", "LocalHost", "localhost.", "one.etcd", "a.one.etcd", "etcd", "a_b.etcd"];

const optionChanges: Readonly<Record<string, Change>> = {
  "CRL without entries": set({ revoked: [] }),
  "CRL of others": revoke(null),
  "CRL of others in PEM": revoke(null, "pem"),
  "CRL with the leaf": revoke(0),
  "CRL with the leaf in PEM": revoke(0, "pem"),
  "CRL with the leaf in version 1": revoke(0, "version 1"),
  "CRL with the leaf's serial negated": set({ revoked: [Buffer.of(0xfe, 0xff)] }),
  "CRL with the issuer": revoke(1),
  "CRL with the root": revoke(-1),
  "CRL truncated": revoke(null, "truncated"),
  "CRL file empty": revoke(null, "empty"),
  ...Object.fromEntries(serverNames.map((serverName) => [`dials ${serverName}`, set({ serverName })])),
  "allows the host one.etcd": set({ allowedHostnames: ["one.etcd"], allowedCommonNames: [] }),
  "allows the host 127.0.0.1": set({ allowedHostnames: ["other", "127.0.0.1"], allowedCommonNames: [] }),
  "allows the common name leaf": set({ allowedCommonNames: ["leaf", "café", "ab"], allowedHostnames: [] }),
  "allows another common name": set({ allowedCommonNames: ["Leaf"], allowedHostnames: [] }),
  "TLS 1.2": set({ isTls12: true }),
};

const pkcs8 = (key: KeyObject): string => String(key.export({ type: "pkcs8", format: "pem" }));

function traditional(key: KeyObject, encryption?: { cipher: string; passphrase: string }): string {
  const type = key.asymmetricKeyType === "rsa" ? "pkcs1" : key.asymmetricKeyType === "ec" ? "sec1" : "pkcs8";
  return String(key.export({ type, format: "pem", ...encryption }));
}

const relabel = (file: string, label: string): string => file.replaceAll(/(BEGIN|END) [^-]+/g, `$1 ${label}`);
const encryption = { cipher: "aes-128-cbc", passphrase: "secret" };

const keyEncodings: Readonly<Record<string, Scenario["encodeKey"]>> = {
  "traditional format": (key) => traditional(key),
  "traditional format labelled as PKCS #8": (key) => relabel(traditional(key), "PRIVATE KEY"),
  "PKCS #8 labelled as RSA": (key) => relabel(pkcs8(key), "RSA PRIVATE KEY"),
  "labelled as a public key": (key) => relabel(pkcs8(key), "PUBLIC KEY"),
  "after EC parameters": (key) => pem("EC PARAMETERS", oid("1.2.840.10045.3.1.7")) + traditional(key),
  "encrypted traditionally": (key) => traditional(key, encryption),
  "encrypted PKCS #8": (key) => String(key.export({ type: "pkcs8", format: "pem", ...encryption })),
  "of another certificate": () => pkcs8(keyOf(unrelatedCa()).key),
  "after another key": (key) => pkcs8(keyOf(unrelatedCa()).key) + pkcs8(key),
  "before another key": (key) => pkcs8(key) + pkcs8(keyOf(unrelatedCa()).key),
};

const body = /(?<=-----\n)[^-]+(?=-----END)/g;

const fileEdits: Readonly<Record<string, (file: string) => string>> = {
  CRLF: (file) => file.replaceAll("\n", "\r\n"),
  CR: (file) => file.replaceAll("\n", "\r"),
  BOM: (file) => `\ufeff${file}`,
  "text around blocks": (file) => `${file.replaceAll("-----BEGIN", "subject: x\n-----BEGIN")}the end`,
  "no final newline": (file) => file.trimEnd(),
  "no newline between blocks": (file) => file.replaceAll("-----\n-----", "----------"),
  indented: (file) => file.replaceAll(/^(?=.)/gm, "  "),
  "indented body": (file) => file.replaceAll(/^(?=[^-\n])/gm, "\t "),
  "trailing spaces": (file) => file.replaceAll("\n", " \n"),
  "blank lines": (file) => file.replaceAll("\n", "\n\n"),
  "long lines": (file) => file.replaceAll(body, (lines) => `${lines.replaceAll("\n", "")}\n`),
  headers: (file) => file.replaceAll(/BEGIN.*\n/g, "$&Comment: x\n\n"),
  "invalid base64 in the first block": (file) => file.replace(/BEGIN.*\n/, "$&!"),
  "wrong first END line": (file) => file.replace("-----END ", "-----END X"),
  "an unfinished block first": (file) => `-----BEGIN CERTIFICATE-----\nAAAA\n${file}`,
  "an invalid certificate last": (file) => `${file}\n${pem("CERTIFICATE", sequence())}`,
  "a private key last": (file) => `${file}\n${pkcs8(keyOf(unrelatedCa()).key)}`,
  "labelled X509 CERTIFICATE": (file) => relabel(file, "X509 CERTIFICATE"),
  "only text": () => "nothing here\n",
};

type Variation = readonly [name: string, change: Change];

function atEachPosition(changes: typeof certificateChanges): Variation[] {
  const positions = { leaf: 0, issuer: 1, root: -1 };
  return Object.entries(changes).flatMap(([name, change]) =>
    Object.entries(positions).map(([position, index]): Variation => [
      `${position}: ${name}`,
      ({ path }) => change(path.at(index)!),
    ]),
  );
}

const fileVariations = [
  ...Object.entries(keyEncodings).map(([name, encodeKey]): Variation => [`key: ${name}`, set({ encodeKey })]),
  ...(["certificate", "key", "trusted"] satisfies FileName[]).flatMap((file) =>
    Object.entries(fileEdits).map(([name, edit]): Variation => [
      `${file} file: ${name}`,
      ({ edits }) => void edits[file].push(edit),
    ]),
  ),
];

const groups = [
  atEachPosition(certificateChanges),
  Object.entries(chainChanges),
  Object.entries(optionChanges),
  fileVariations,
];
const all = new Map([...groups.flat(), ...atEachPosition(slowChanges)]);

/** Combinations that occur in practice, and regression cases. */
const knownCombinations: readonly (readonly string[])[] = [
  ["trusts only the issuer", "issuer: CA:FALSE"],
  ["trusts only the issuer", "issuer: expired"],
  ["trusts only the issuer", "issuer: version 1"],
  ["trusted self-signed leaf", "leaf: CA:TRUE", "leaf: key usage keyCertSign"],
  ["trusts only the leaf", "leaf: expired"],
  ["no key IDs at all", "trusts the root's old key too"],
  ["no key IDs at all", "presents the issuer's old key first"],
  ["no key IDs at all", "issuer: subject of the root"],
  ["no key IDs at all", "four more CAs with the root's name"],
  ["no key IDs at all", "four more CAs with the root's name", "presents issuers in reverse"],
  ["no key IDs at all", "four more CAs with the root's name", "issuer: forged signature"],
  ["no key IDs at all", "four more CAs with the root's name", "presents an old key of every issuer first"],
  ["leaf: authority key ID with an old serial", "issuer: subject of the root"],
  ["no key IDs at all", "leaf has its issuer's name"],
  ["no key IDs at all", "leaf has its issuer's name", "leaf: forged signature"],
  ["issuer: empty subject", "leaf has its issuer's name"],
  ["leaf: wrong authority key ID", "leaf: forged signature"],
  ["issuer: permits localhost", "leaf: forged signature", "leaf: subject localhost"],
  ["policy A everywhere", "issuer: requires a policy"],
  ["policy A everywhere", "issuer: requires a policy", "leaf: policy B"],
  ["policy A everywhere", "issuer: requires a policy", "leaf: policy B", "issuer: maps policy A to B"],
  ["leaf: names wildcards", "dials one.etcd"],
  ["leaf: names wildcards", "dials a.one.etcd"],
  ["leaf: names wildcards", "issuer: excludes a host below a wildcard"],
  ["leaf: names partial wildcards", "dials one.etcd"],
  ["leaf: no alternative names", "leaf: subject localhost"],
  ...["permits emails and URIs", "permits one mailbox", "excludes emails", "excludes URIs"].flatMap((constraint) =>
    ["an email and a URI", "an email and a URI in subdomains", "a URN"].map((names) => [
      `issuer: ${constraint}`,
      `leaf: names ${names}`,
    ]),
  ),
  ...["rsa-1024", "rsa-2048", "P-224", "P-384", "P-521", "ed25519"].flatMap((type) => [
    [`leaf: key ${type}`, "TLS 1.2"],
    [`leaf: key ${type}`, "key: traditional format"],
    [`issuer: key ${type}`, "leaf: signed with sha512"],
  ]),
];

function caseOf(names: readonly string[], intermediates: number): Case {
  const scenario = defaultScenario(intermediates);
  for (const name of names) all.get(name)!(scenario);
  const depth = intermediates === 1 ? [] : [`${intermediates} intermediates`];
  return { name: [...depth, ...names].join(" + ") || "default", files: filesOf(scenario) };
}

/** Yields the default, each variation alone, and the known combinations. */
export function* fixedCases(): Generator<Case> {
  for (const names of [[], ...[...all.keys()].map((name) => [name]), ...knownCombinations]) yield caseOf(names, 1);
}

/**
 * Combines two to five variations. Most are drawn from `harmless`, those that etcd accepts in some role, because one
 * certain rejection would hide the effect of the others.
 */
export function randomCase(prng: Prng, harmless: ReadonlySet<string>): Case {
  const pick = (): string => {
    const names = prng.pick([groups[0]!, groups[0]!, groups[1]!, ...groups]).map(([name]) => name);
    return prng.pick(prng.oneIn(8) ? names : names.filter((name) => harmless.has(name)));
  };
  return caseOf([...new Set(Array.from({ length: prng.between(2, 5) }, pick))], prng.below(3));
}
