/** Scenarios of unprotected ports and expiring certificates. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { CertificateAuthority } from "../../../src/platform/tls/authority.test-support.js";
import { freePorts } from "../../support/index.js";
import { flagsIn, type Incident, type Scenario } from "./incident.js";

/** Members listen on loopback. 0.0.0.0 reaches them there, but doctor treats it as an address that other hosts can use. */
const exposed = (url: string): string => url.replace("127.0.0.1", "0.0.0.0");
const secure = (url: string): string => url.replace("http:", "https:");

function trust(it: Incident, ...authorities: CertificateAuthority[]): void {
  writeFileSync(join(it.directory, "trusted.crt"), authorities.map(({ certificate }) => certificate).join(""));
}

/** Issues one certificate for the members and the tools. */
function issue(it: Incident, authority: CertificateAuthority, days = 90): void {
  const { certFile, keyFile } = authority.issue("shared", { hosts: ["127.0.0.1", "0.0.0.0"], days });
  it.tls = { cacert: join(it.directory, "trusted.crt"), cert: certFile, key: keyFile };
}

function newAuthority(it: Incident, days: number): CertificateAuthority {
  const authority = new CertificateAuthority(it.directory, "first", days);
  trust(it, authority);
  issue(it, authority);
  return authority;
}

const keyFlags = ({ tls }: Incident, port = ""): string[] => [
  `--${port}cert-file=${tls!.cert}`,
  `--${port}key-file=${tls!.key}`,
];

function requireCertificates(it: Incident): Promise<void> {
  return it.roll((member) => {
    const url = secure(it.urlOf(member));
    it.urls.set(member, url);
    return [
      ...keyFlags(it),
      `--trusted-ca-file=${it.tls!.cacert}`,
      "--client-cert-auth",
      `--listen-client-urls=${url}`,
      `--advertise-client-urls=${url}`,
    ];
  });
}

export const securityScenarios: readonly Scenario[] = [
  {
    name: "open client ports",
    cures: ["unencrypted-client-port", "open-client-port"],
    async run(it) {
      await it.start(3, [], {
        founderFlags: ({ clientPort }) => [`--advertise-client-urls=http://0.0.0.0:${clientPort}`],
      });
      await it.cure({ "unencrypted-client-port": /an additional https URL/ }, async () => {
        newAuthority(it, 90);
        const ports = await freePorts(3);
        const urls = new Map(it.members.map((member, i) => [member, `https://127.0.0.1:${ports[i]}`]));
        await it.roll((member) => [...keyFlags(it), `--listen-client-urls=${it.urlOf(member)},${urls.get(member)}`]);
        for (const [member, url] of urls) it.urls.set(member, url);
        await it.roll((member) => [
          `--listen-client-urls=${it.urlOf(member)}`,
          `--advertise-client-urls=${exposed(it.urlOf(member))}`,
        ]);
      });
      await it.cure({ "open-client-port": /First give every client credentials/ }, (fix) =>
        it.roll([`--trusted-ca-file=${it.tls!.cacert}`, ...flagsIn(fix)]),
      );
    },
  },
  {
    name: "open peer ports",
    cures: ["open-peer-port"],
    async run(it) {
      const [, , c] = await it.start(3);
      for (const member of it.members)
        await it.ctl(`member update ${BigInt(await member.id()).toString(16)} --peer-urls=${exposed(member.peerUrl)}`);
      await c.member!.stop();
      const checks = await it.diagnosis((findings) => findings.some(({ id }) => id === "open-peer-port"));
      const { findings } = checks.find(({ name }) => name === "ports")!;
      assert.ok(!findings[0]!.evidence.join().includes(exposed(c.peerUrl)), "a closed port is not open");
      await it.launch(c);
      await it.cure({ "open-peer-port": /member update/ }, async (fix) => {
        newAuthority(it, 90);
        const flags = [...keyFlags(it, "peer-"), `--peer-trusted-ca-file=${it.tls!.cacert}`];
        it.tls = undefined;
        await it.roll(flags);
        for (const member of it.members) {
          const url = secure(member.peerUrl);
          await it.paste(fix, new RegExp(exposed(url)));
          await it.roll(
            [`--listen-peer-urls=${url}`, `--initial-advertise-peer-urls=${exposed(url)}`, ...flagsIn(fix)],
            [member],
          );
        }
      });
    },
  },
  {
    name: "a CA expires, and then a certificate",
    cures: ["certificate-expiry"],
    async run(it) {
      await it.start(3);
      const old = newAuthority(it, 2);
      const next = new CertificateAuthority(it.directory, "next", 90);
      await requireCertificates(it);
      const changeTrust = async (...authorities: CertificateAuthority[]): Promise<void> => {
        trust(it, ...authorities);
        if (it.isEtcd) await it.roll([]);
        await it.write();
      };
      await it.cure({ "certificate-expiry": /^Replace the CA/m }, async () => {
        await changeTrust(old, next);
        issue(it, next);
        await it.write();
        await changeTrust(next);
      });
      issue(it, next, 2);
      await it.cure({ "certificate-expiry": /^Reissue/m }, () => issue(it, next));
    },
  },
  {
    name: "another client's certificate expires",
    cures: ["client-certificate-expiry"],
    isExtension: true,
    isQuick: true,
    async run(it) {
      await it.start(1);
      const authority = newAuthority(it, 90);
      await requireCertificates(it);
      const connectWith = (days: number): Promise<string> => {
        const { certFile, keyFile } = authority.issue("scheduler", { days });
        return it.ctl(`get a --cert=${certFile} --key=${keyFile}`);
      };
      await connectWith(2);
      await it.cure({ "client-certificate-expiry": /^scheduler at 127/ }, () => connectWith(90));
    },
  },
];
