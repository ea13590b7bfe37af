/** Reads the expiry of certificate chains and CA files. */
import { X509Certificate } from "node:crypto";
import type { TlsOptions } from "../../client/index.js";
import type { Certificate } from "./state.js";

function describe(source: string, { validTo, subject, issuer }: X509Certificate, isCa: boolean): Certificate {
  const name = isCa ? `the CA "${subject.replaceAll("\n", ", ")}" of ${source}` : source;
  return { source: name, expiresMs: Date.parse(validTo), kind: isCa ? "ca" : "leaf", issuer };
}

export const describeChain = (source: string, chain: readonly X509Certificate[]): Certificate[] =>
  chain.map((certificate, i) => describe(source, certificate, i > 0));

function parse(pem: TlsOptions["ca"] = ""): X509Certificate[] {
  const blocks =
    Buffer.from(pem)
      .toString()
      .match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  return blocks.flatMap((block) => {
    try {
      return new X509Certificate(block);
    } catch {
      // A certificate that cannot be parsed is not in use.
      return [];
    }
  });
}

/** Returns --cert, and the CAs of --cacert that are in use. A bundle may also hold unrelated or superseded ones. */
export function ownCertificatesOf(tls: TlsOptions | undefined, presented: readonly Certificate[]): Certificate[] {
  const own = describeChain("--cert", parse(tls?.cert));
  const bundle = parse(tls?.ca).sort((a, b) => Date.parse(b.validTo) - Date.parse(a.validTo));
  const issuers = new Set([...own, ...presented].map(({ issuer }) => issuer));
  if (presented.length === 0) for (const { subject } of bundle) issuers.add(subject);
  for (const issuer of issuers) {
    const authority = bundle.find(({ subject }) => subject === issuer);
    if (authority === undefined) continue;
    own.push(describe("--cacert", authority, true));
    issuers.add(authority.issuer);
  }
  return own;
}
