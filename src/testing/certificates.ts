/** Generates the certificates of a test cluster. */
import { generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { makeCertificate } from "../platform/tls/index.js";

export interface Certificates {
  readonly flags: readonly string[];
  readonly tls: { readonly ca: string; readonly cert: string; readonly key: string };
  readonly env: Readonly<Record<string, string>>;
}

const caName = "etcd-ts test CA";
const hosts = ["localhost", "127.0.0.1"];

/** The client certificate has no common name, so it does not authenticate a user. */
export function generateCertificates(dir: string): Certificates {
  const authority = generateKeyPairSync("ec", { namedCurve: "P-256" });
  // The members' clock is real even if the test's is faked, so the validity covers every plausible date.
  const common = { issuerKey: authority.privateKey, issuerName: caName, from: new Date(0), days: 100_000 };
  const issue = (names: { hosts?: readonly string[] }): { cert: string; key: string } => {
    const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const key = privateKey.export({ type: "pkcs8", format: "pem" }).toString();
    return { cert: makeCertificate({ ...common, ...names, publicKey }), key };
  };
  const save = (name: string, pem: string): string => {
    writeFileSync(join(dir, name), pem, { mode: 0o600 });
    return join(dir, name);
  };
  const ca = makeCertificate({ ...common, publicKey: authority.publicKey, commonName: caName, isCa: true });
  const [server, client] = [issue({ hosts }), issue({})];
  const caFile = save("ca.crt", ca);
  return {
    flags: [
      `--cert-file=${save("server.crt", server.cert)}`,
      `--key-file=${save("server.key", server.key)}`,
      `--trusted-ca-file=${caFile}`,
      "--client-cert-auth",
    ],
    tls: { ca, ...client },
    env: {
      ETCDCTL_CACERT: caFile,
      ETCDCTL_CERT: save("client.crt", client.cert),
      ETCDCTL_KEY: save("client.key", client.key),
    },
  };
}
