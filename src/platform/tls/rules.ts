/** What the addon is told of TLS. */
import { systemRoots, type TlsRules } from "../native/index.js";
import type { TlsSettings } from "./settings.js";
import type { TlsMaterial } from "./tls-files.js";

/** For listeners. */
export function listenRules(settings: TlsSettings, material: TlsMaterial): TlsRules {
  return {
    ...commonRules(settings),
    certificate: material.certificate,
    key: material.key,
    trustedCas: material.trustedCas,
    revocationList: material.revocationList,
    namesUsers: settings.clientCertAuth,
  };
}

/** For connections with other members that this one makes. */
export function dialRules(settings: TlsSettings, material: TlsMaterial): TlsRules {
  return {
    ...commonRules(settings),
    certificate: material.clientCertificate,
    key: material.clientKey,
    trustedCas: settings.isSelfMade ? null : (material.trustedCas ?? systemRoots()),
    revocationList: null,
    namesUsers: false,
  };
}

/** The same for a member without a certificate. */
export function anonymousDialRules(): TlsRules {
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
    namesUsers: false,
  };
}

function commonRules({
  allowedHostnames,
  allowedCommonNames,
  allowsTls12,
  allowsTls13,
  cipherSuites,
}: TlsSettings): Pick<
  TlsRules,
  "allowedHostnames" | "allowedCommonNames" | "allowsTls12" | "allowsTls13" | "cipherSuites"
> {
  return { allowedHostnames, allowedCommonNames, allowsTls12, allowsTls13, cipherSuites };
}
