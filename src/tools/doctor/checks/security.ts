/** Checks of certificates and of access to the members' ports. */
import type { Certificate, PortState } from "../state.js";
import { ageText, type Check } from "./check.js";

const dayMs = 86_400_000;
const remainingMsMin = { warning: 30 * dayMs, critical: 7 * dayMs };

export const certificates: Check = (state, notes) => {
  const found: Certificate[] = state.ownCertificate === null ? [] : [state.ownCertificate];
  if (state.memberListError !== null) notes.skip(`cannot list the members: ${state.memberListError}`);
  for (const { name, ports, metrics } of state.members) {
    // etcd-ts reports all of its TLS files, including CAs and revocation lists.
    const files = metrics.value?.series("etcd_tls_certificate_expiration_timestamp_seconds") ?? [];
    found.push(
      ...files.map(({ labels, value }) => ({ source: `${labels["file"]} on ${name}`, expiresMs: 1000 * value })),
    );
    for (const { url, certificate } of ports) {
      if (certificate?.value !== undefined) found.push(certificate.value);
      else if (certificate !== null && files.length === 0) notes.skip(`${url}: ${certificate.error}`);
    }
  }
  if (found.length === 0) notes.inapplicable = "the cluster does not use TLS";
  const expiring = found.filter(({ expiresMs }) => expiresMs - state.nowMs < remainingMsMin.warning);
  const soonestMs = Math.min(...expiring.map(({ expiresMs }) => expiresMs - state.nowMs));
  notes.reportIfAny({
    id: "certificate-expiry",
    severity: soonestMs < remainingMsMin.critical ? "critical" : "warning",
    summary: soonestMs < 0 ? "A certificate has expired" : `A certificate expires in ${ageText(soonestMs)}`,
    evidence: expiring.map(({ source, expiresMs }) => `${source} is valid until ${new Date(expiresMs).toISOString()}`),
    fix: "Replace the files of --cert-file and --peer-cert-file, which members reload. With kubeadm: `kubeadm certs renew all`.",
  });
};

export const ports: Check = (state, notes) => {
  if (state.memberListError !== null) notes.skip(`cannot list the members: ${state.memberListError}`);
  const exposed = state.members.flatMap((member) => member.ports).filter(({ isLocal }) => !isLocal);
  for (const { url, isOpen } of exposed) if (isOpen.error !== undefined) notes.skip(`${url}: ${isOpen.error}`);
  const urls = (kind: PortState["kind"], test: (port: PortState) => boolean): string[] =>
    exposed.filter((port) => port.kind === kind && test(port)).map(({ url }) => url);
  notes.reportIfAny({
    id: "open-peer-port",
    severity: "critical",
    summary: "Any host that can reach a peer port can read and change all data",
    evidence: urls("peer", ({ isOpen }) => isOpen.value === true).map((url) => `${url} requires no client certificate`),
    fix: "Use https peer URLs with --peer-client-cert-auth and --peer-trusted-ca-file, or restrict the port with a firewall.",
  });
  notes.reportIfAny({
    id: "open-client-port",
    severity: "critical",
    summary: "Clients need no credentials",
    evidence: urls("client", ({ isOpen }) => isOpen.value === true).map(
      (url) => `${url} served a read without a user or certificate`,
    ),
    fix: "Set --client-cert-auth and --trusted-ca-file, or create users and run `etcdctl auth enable`.",
  });
  notes.reportIfAny({
    id: "unencrypted-client-port",
    severity: "warning",
    summary: "Client traffic, including passwords, is not encrypted",
    evidence: urls("client", ({ isTls }) => !isTls).map((url) => `${url} does not use TLS`),
    fix: "Use https in --listen-client-urls and --advertise-client-urls, with --cert-file and --key-file.",
  });
};
