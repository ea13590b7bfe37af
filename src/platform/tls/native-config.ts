/** Builds the TLS configurations that are passed to the addon. */
import { systemRoots, type NativeTlsConfig } from "../native/index.js";
import type { TlsSettings } from "./settings.js";
import type { TlsMaterial } from "./tls-files.js";

/** Returns the configuration for listeners. */
export function listenConfig(settings: TlsSettings, material: TlsMaterial): NativeTlsConfig {
  return {
    ...commonConfig(settings),
    certificate: material.certificate,
    key: material.key,
    trustedCas: material.trustedCas,
    revocationList: material.revocationList,
    identifiesUsers: settings.clientCertAuth,
  };
}

/** Returns the configuration for outgoing peer connections. */
export function peerDialConfig(settings: TlsSettings, material: TlsMaterial): NativeTlsConfig {
  return {
    ...commonConfig(settings),
    certificate: material.clientCertificate,
    key: material.clientKey,
    trustedCas: settings.isSelfSigned ? null : (material.trustedCas ?? systemRoots()),
    revocationList: null,
    identifiesUsers: false,
  };
}

/** Returns the configuration for outgoing peer connections of a member that has no certificate. */
export function anonymousDialConfig(): NativeTlsConfig {
  return {
    certificate: new Uint8Array(),
    key: new Uint8Array(),
    trustedCas: systemRoots(),
    revocationList: null,
    allowedHostnames: [],
    allowedCommonNames: [],
    allowsTls12: true,
    allowsTls13: true,
    cipherSuites: [],
    identifiesUsers: false,
  };
}

function commonConfig({
  allowedHostnames,
  allowedCommonNames,
  allowsTls12,
  allowsTls13,
  cipherSuites,
}: TlsSettings): Pick<
  NativeTlsConfig,
  "allowedHostnames" | "allowedCommonNames" | "allowsTls12" | "allowsTls13" | "cipherSuites"
> {
  return { allowedHostnames, allowedCommonNames, allowsTls12, allowsTls13, cipherSuites };
}
