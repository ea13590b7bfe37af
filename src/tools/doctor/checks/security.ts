/** Checks of certificates and of access to the members' ports. */
import { shellWord } from "../../../platform/base/index.js";
import { printable } from "../../cli/index.js";
import { certificatesOf, isUp, loadReportsOf, type Certificate, type ClusterState, type PortState } from "../state.js";
import { ageText, type Check, type Notes } from "./check.js";

const dayMs = 86_400_000;
const remainingMsMin = { warning: 30 * dayMs, critical: 7 * dayMs };

const caFix =
  "Replace the CA, because the certificates that it signed stop working when it expires, even if they are renewed. " +
  "Add a new CA to --trusted-ca-file, --peer-trusted-ca-file and the clients' CA files, then reissue all member and client certificates from it, " +
  "and then remove the old CA. After each change to a CA file, restart etcd members one at a time; etcd-ts members reload it. kubeadm does not renew a CA.";
const leafFix =
  "Reissue these certificates and replace their files, which members reload. With kubeadm: `kubeadm certs renew all`.";

function renewalFix(expiring: readonly Certificate[]): string {
  if (expiring.some(({ kind }) => kind === "ca")) return caFix;
  const leafTimes = new Set(expiring.filter(({ kind }) => kind === "leaf").map(({ expiresMs }) => expiresMs));
  return expiring.every(({ expiresMs }) => leafTimes.has(expiresMs))
    ? leafFix
    : `${leafFix} If a file holds a CA, that is not enough. ${caFix}`;
}

const validity = (source: string, expiresMs: number): string =>
  `${source} is valid until ${new Date(expiresMs).toISOString()}`;

/** Many clients renew short-lived certificates by themselves, so this is one level less severe. */
function checkClientCertificates({ members, nowMs }: ClusterState, notes: Notes): void {
  for (const { name, endpoint, load } of members)
    if (load.error !== undefined && endpoint.startsWith("https:"))
      notes.skip(`the client certificates on ${name}: ${load.error}`);
  const expiring = loadReportsOf(members)
    .flatMap((report) => report.certificates)
    .filter(({ expiresMs }) => expiresMs - nowMs < remainingMsMin.warning);
  notes.reportIfAny({
    id: "client-certificate-expiry",
    severity: expiring.some(({ expiresMs }) => expiresMs - nowMs < remainingMsMin.critical) ? "warning" : "info",
    summary: "A client's certificate expires soon",
    evidence: [
      ...new Set(
        expiring.map(({ name, address, expiresMs }) => validity(`${printable(name)} at ${address}`, expiresMs)),
      ),
    ],
    fix: "Reissue the certificate, and make the client reconnect with it.",
  });
}

export const certificates: Check = (state, notes) => {
  const found = certificatesOf(state);
  if (state.memberListError !== null) notes.skip(`cannot list the members: ${state.memberListError}`);
  for (const { ports, metrics } of state.members) {
    if (metrics.value?.get("etcd_tls_certificate_expiration_timestamp_seconds") !== undefined) continue;
    for (const port of ports)
      if (port.certificates?.error !== undefined) notes.skip(`${port.url}: ${port.certificates.error}`);
  }
  if (found.length === 0) notes.inapplicable = "the cluster does not use TLS";
  const expiring = found.filter(({ expiresMs }) => expiresMs - state.nowMs < remainingMsMin.warning);
  const soonestMs = Math.min(...expiring.map(({ expiresMs }) => expiresMs - state.nowMs));
  notes.reportIfAny({
    id: "certificate-expiry",
    severity: soonestMs < remainingMsMin.critical ? "critical" : "warning",
    summary: soonestMs < 0 ? "A certificate has expired" : `A certificate expires in ${ageText(soonestMs)}`,
    evidence: expiring.map(({ source, expiresMs }) => validity(source, expiresMs)),
    fix: renewalFix(expiring),
  });
  checkClientCertificates(state, notes);
};

/** A member with a wrong peer URL keeps working on the connections that it has, until they break. */
function checkPeerUrls(state: ClusterState, notes: Notes): void {
  const all = state.members.flatMap((member) => member.ports);
  const errorOf = ({ url, peerError }: PortState): string | null =>
    all.some((other) => other.kind === "client" && other.url === url) ? "it is a client URL" : peerError;
  // If no peer port responds, the likely cause is a firewall or a tunnel.
  const isTestable = all.some((port) => port.kind === "peer" && errorOf(port) === null);
  if (state.members.length === 1) return;
  for (const member of state.members) {
    const failures = member.ports
      .filter((port) => port.kind === "peer" && errorOf(port) !== null)
      .map((port) => `${port.url}: ${errorOf(port)}`);
    if (!isTestable || !isUp(member)) for (const failure of failures) notes.skip(failure);
    else
      notes.reportIfAny({
        id: "peer-url-unreachable",
        severity: "warning",
        summary: `The peer URL of ${member.name} does not work from here, although the member is running`,
        evidence: failures,
        fix: `If it differs from the member's --initial-advertise-peer-urls, run \`etcdctl member update ${member.id?.toString(16)} --peer-urls=URL\` with that value. Otherwise check --listen-peer-urls and the firewall.`,
      });
  }
}

function httpsUpdate({ id, ports }: ClusterState["members"][number]): string[] {
  const urls = ports
    .filter(({ kind }) => kind === "peer")
    .map(({ url }) => url)
    .join();
  return urls.includes("http:")
    ? [`\`etcdctl member update ${id?.toString(16)} --peer-urls=${shellWord(urls.replaceAll("http:", "https:"))}\``]
    : [];
}

export const ports: Check = (state, notes) => {
  if (state.memberListError !== null) notes.skip(`cannot list the members: ${state.memberListError}`);
  checkPeerUrls(state, notes);
  const exposed = state.members.flatMap((member) => member.ports).filter(({ isLocal }) => !isLocal);
  if (exposed.length === 0) notes.inapplicable = "only local URLs are advertised, and access to those is not tested";
  for (const { url, isOpen } of exposed) if (isOpen.error !== undefined) notes.skip(`${url}: ${isOpen.error}`);
  const urls = (kind: PortState["kind"], test: (port: PortState) => boolean): string[] =>
    exposed.filter((port) => port.kind === kind && test(port)).map(({ url }) => url);
  notes.reportIfAny({
    id: "open-peer-port",
    severity: "critical",
    summary: "Any host that can reach a peer port can read and change all data",
    evidence: urls("peer", ({ isOpen }) => isOpen.value === true).map((url) => `${url} requires no client certificate`),
    fix:
      "Restrict the port with a firewall, or use TLS. For TLS, restart the members one at a time with --peer-cert-file, --peer-key-file and --peer-trusted-ca-file. " +
      `Then, for one member at a time, run its command and restart it with \`--peer-client-cert-auth\` and https in its peer URL flags: ${state.members.flatMap(httpsUpdate).join(", ") || "all use https already"}.`,
  });
  notes.reportIfAny({
    id: "open-client-port",
    severity: "critical",
    summary: "Clients need no credentials",
    evidence: urls("client", ({ isOpen }) => isOpen.value === true).map(
      (url) => `${url} served a read without a user or certificate`,
    ),
    fix: "First give every client credentials, or it will be locked out. Then, with TLS, restart the members one at a time with --trusted-ca-file and `--client-cert-auth`, or enable users and roles as docs/security.md describes.",
  });
  notes.reportIfAny({
    id: "unencrypted-client-port",
    severity: "warning",
    summary: "Client traffic, including passwords, is not encrypted",
    // Without a member list or a response, the URL is only what the user has typed.
    evidence: urls(
      "client",
      ({ isTls, isOpen }) => !isTls && (state.memberListError === null || isOpen.error === undefined),
    ).map((url) => `${url} does not use TLS`),
    fix: "Restart the members one at a time with --cert-file, --key-file and an additional https URL in --listen-client-urls. Move the clients to it, and then advertise and listen on only that URL.",
  });
};
