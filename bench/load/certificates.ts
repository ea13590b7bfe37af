/** Certificates and server flags for mutual TLS, as kubeadm configures it: one CA for clients and peers. */
import { CertificateAuthority } from "../../src/platform/tls/authority.test-support.js";
import type { Target } from "./system-under-test.js";

export interface Certificates {
  /** Flags that require certificates from clients and peers at https:// URLs. */
  readonly flags: readonly string[];
  readonly client: NonNullable<Target["tls"]>;
}

export function issueCertificates(dir: string): Certificates {
  const ca = new CertificateAuthority(dir);
  const [server, peer, client] = [ca.issue("server"), ca.issue("peer"), ca.issue("client")];
  const flags = [
    `--cert-file=${server.certFile}`,
    `--key-file=${server.keyFile}`,
    `--trusted-ca-file=${ca.certFile}`,
    "--client-cert-auth",
    `--peer-cert-file=${peer.certFile}`,
    `--peer-key-file=${peer.keyFile}`,
    `--peer-trusted-ca-file=${ca.certFile}`,
    "--peer-client-cert-auth",
  ];
  return { flags, client: { cert: client.certFile, key: client.keyFile, cacert: ca.certFile } };
}

/** Returns the flag that opens a TLS port for the load. The plaintext port remains for the benchmark's own checks. */
export function listenFlag({ clientPort, securePort }: { clientPort: number; securePort: number }): string {
  return `--listen-client-urls=http://127.0.0.1:${clientPort},https://127.0.0.1:${securePort}`;
}
