/**
 * Follows the manual on three hosts that have only the Debian package, or only the archive: from the installation, with
 * TLS and authentication, through a load test and tuning, to each kind of recovery. The pages' commands are changed
 * only where their text says so.
 */
import assert from "node:assert/strict";
import { dirname, join } from "node:path";
import { test, type TestContext } from "node:test";
import { hostArchitecture, releaseArtifact, until, type Sandbox } from "../../support/index.js";
import { blocksOf, hosts, type Host } from "../cluster/operator.js";
import { certificates } from "../cluster/security-commands.js";
import { forHost } from "../cluster/service.js";
import { assertShownOutput } from "../tools/shown-output.js";
import { bootHosts, debianSystem, type DebianHost } from "./debian-host.js";
import { longSkip } from "./harness.js";

/** Returns a function that returns the shell blocks under a heading of the page. */
const page =
  (name: string) =>
  async (heading: string): Promise<string[]> => {
    const blocks = await blocksOf(name, "sh", heading);
    assert.notEqual(blocks.length, 0, `${name} has no commands under "${heading}"`);
    return blocks.map((block) => block.replaceAll("amd64", hostArchitecture));
  };
const installation = page("installation.md");
const operation = page("operation.md");
const recovery = page("recovery.md");
const backup = page("backup.md");
const zones = page("zones.md");

const [setUpShell = ""] = await operation("Set up the shell");
const [membership = ""] = await operation("Membership changes");
const [addMember = "", startNewMember = ""] = await operation("Add a member");
const waitUntilHealthy = "until etcdctl endpoint health --cluster >&2; do sleep 1; done";

const onAll = <T>(action: (host: Host) => Promise<T>): Promise<T[]> => Promise.all(hosts.map(action));

/** Three hosts, and the operator's own machine, which is the sandbox. */
class Site {
  readonly artifact: "deb" | "archive";
  readonly sandbox: Sandbox;
  readonly dir: string;
  readonly #hosts: readonly DebianHost[];
  /** The keys that a recovery must bring back. */
  readonly #keys = new Set<string>();

  constructor(artifact: Site["artifact"], booted: Awaited<ReturnType<typeof bootHosts>>) {
    this.artifact = artifact;
    this.sandbox = booted.sandbox;
    this.dir = booted.dir;
    this.#hosts = booted.hosts;
  }

  path(host: Host, path: string): string {
    return join(this.#hosts[host - 1]!.root, path);
  }

  /** Runs commands in a new shell. A failure includes the member's last log lines. */
  run(host: Host, ...commands: readonly string[]): Promise<string> {
    const { shell } = this.#hosts[host - 1]!;
    return shell(...commands.map((each) => forHost(host, each))).catch(async (error: Error) => {
      throw new Error(`n${host}: ${error.message}\n${await shell("journalctl -u etcd -o cat -n 12")}`);
    });
  }

  /** Runs commands in a shell that is set up for procedures. */
  follow(host: Host, ...commands: readonly string[]): Promise<string> {
    return this.run(host, `{ ${setUpShell} } > /dev/null`, ...commands);
  }

  /** Changes the membership through n1, and retries as docs/operation.md says. */
  async changeMembers(host: Host, ...commands: readonly string[]): Promise<void> {
    const attempt = (): Promise<boolean> =>
      this.follow(host, membership.replace(",10.0.0.2:2379", ""), ...commands).then(
        () => true,
        (error: Error) => (error.message.includes("unhealthy cluster") ? false : Promise.reject(error)),
      );
    await until(attempt, "the change is accepted");
  }

  /** Runs commands that wait for a new member, and starts that member in a second shell. */
  async admit(host: Host, ...commands: readonly string[]): Promise<void> {
    await this.run(host, "rm -f /var/lib/member-add.txt");
    const whenAdded = "until grep -qs existing /var/lib/member-add.txt; do sleep 0.2; done";
    await Promise.all([this.changeMembers(host, ...commands), this.follow(host, whenAdded, startNewMember)]);
  }

  async put(key: string): Promise<void> {
    await this.run(1, `etcdctl put ${key} value`);
    this.#keys.add(key);
  }

  async prepareRecovery(): Promise<void> {
    await onAll(async (host) => this.follow(host, ...(await recovery("Prepare"))));
  }

  /** Restores n1's file `path` on all hosts. */
  async restoreSnapshot(path: string): Promise<void> {
    const copy = '[ "$1" = "$2" ] || cp "$1" "$2"';
    await onAll((host) => this.sandbox.shell(copy, this.path(1, path), this.path(host, "/var/lib/snapshot.db")));
    const [listMembers = ""] = await recovery("Restore a cluster");
    await this.restore([listMembers, ...(await recovery("Restore from a snapshot"))]);
  }

  /** Runs the first block of a restore on n1, and pastes its output before the second on all hosts. */
  async restore([variables = "", restore = ""]: readonly string[]): Promise<void> {
    const [printed] = /^cluster=.*/m.exec(await this.follow(1, variables))!;
    const start = await recovery("Start the restored members");
    await onAll((host) => this.follow(host, printed, restore, ...start));
  }

  /** Checks that three enabled services have all keys, and still require authentication. */
  async verify(): Promise<void> {
    const output = await this.follow(1, waitUntilHealthy, ...(await recovery("Verify")));
    const hashes = Array.from(output.matchAll(/^│ https\S+ +│ +(\d+) │/gm), ([, hash]) => hash);
    assert.deepEqual([hashes.length, new Set(hashes).size], [3, 1], output);
    assert.match(output, new RegExp(`^"Count" : ${this.#keys.size}$`, "m"));
    assert.match(await this.run(3, "etcdctl auth status"), /Status: true/);
    await onAll((host) => this.run(host, "systemctl is-enabled etcd", "! grep FORCE /etc/default/etcd"));
  }
}

async function deploy(site: Site): Promise<void> {
  const install =
    site.artifact === "deb"
      ? await installation("From the Debian package")
      : [...(await installation("From the archive")), ...(await installation("systemd"))];
  await site.sandbox.shell(['cd "$1"', ...certificates].join("\n"), site.dir);
  await onAll(async (host) => {
    await site.sandbox.shell('cp "$1"/{ca.crt,member.*,root.*} "$2"', site.dir, site.path(host, "root"));
    await site.run(host, ...install);
    for (const heading of ["Prepare the disk", "Install the certificates", "Configure the member"])
      await site.run(host, ...(await installation(heading)));
    // The archive's hosts also cover a separate WAL directory.
    if (site.artifact === "archive")
      await site.run(host, "install -d -m 700 -o etcd /srv/wal", "echo ETCD_WAL_DIR=/srv/wal >> /etc/default/etcd");
    await site.run(host, ...(await installation("Start the member")));
  });
  await site.run(1, ...(await installation("Enable authentication")));
  const health = await site.run(1, ...(await installation("Test the cluster")));
  await assertShownOutput(["installation.md", "Test the cluster"], health);
  if (site.artifact === "deb") {
    await assertShownOutput(["operation.md", "Set up the shell"], await site.run(1, setUpShell));
    await site.run(1, "test -f /usr/share/doc/etcd-ts/docs/recovery.md");
  }
  const documents = site.artifact === "deb" ? "/usr/share/doc/etcd-ts" : "etcd-v*";
  await site.run(1, `ls ${documents}/monitoring/{alerts.yml,dashboard.json}`);
}

async function loadTestAndTune(site: Site, t: TestContext): Promise<void> {
  const [checkDisk = ""] = await installation("Check the disk");
  // The exit status depends on the speed of the disk.
  assert.match(await site.run(1, `${checkDisk.trim()} || true`), /verdict/i);
  const [bench = "", restart = ""] = await installation("Load-test and tune");
  const report = await site.run(1, bench, "test -s before.html");
  t.diagnostic(report);
  const settings = report.match(/(?<=^ *)ETCD_\w+=\w+$/gm) ?? [];
  for (const name of ["HEARTBEAT_INTERVAL", "ELECTION_TIMEOUT", "SNAPSHOT_COUNT"])
    assert.match(settings.join(), new RegExp(name));
  const first = /^Change --(\S+) on all members first/m.exec(report)?.[1]!.toUpperCase().replace("-", "_");
  const rounds = first === undefined ? [settings] : [settings.filter((each) => each.includes(first)), settings];
  for (const lines of rounds)
    for (const host of hosts) await site.run(host, `echo '${lines.join("\n")}' >> /etc/default/etcd`, restart);
  for (const host of hosts) {
    const variables = (await site.run(host, "cat /proc/$(pgrep -o -u etcd)/environ")).split("\0");
    for (const setting of settings) assert.ok(variables.includes(setting), setting);
  }
}

async function restoreBackupOnNewDisks(site: Site, t: TestContext): Promise<void> {
  await site.put("backed-up");
  for (const host of hosts) await site.follow(host, ...(await backup("Enable backups")), waitUntilHealthy);
  const whenStored = (revision: string): string =>
    `timeout 120 sh -c 'until etcdutl snapshot list /mnt/backup/etcd -w json | grep -E toRevision..${revision}; do sleep 2; done'`;
  await site.run(1, whenStored("[0-9]"), ...(await backup("Verify a backup")));
  const [doctor = ""] = await installation("Back up");
  const findings = await site.run(1, `${doctor.trim()} || true`);
  t.diagnostic(findings);
  assert.match(findings, /n3/);

  await onAll((host) => site.run(host, "systemctl stop etcd", "rm -rf /var/lib/etcd/{default,member} /srv/wal/*"));
  await site.prepareRecovery();
  await site.restore(await recovery("Restore a cluster"));
  await site.verify();
  await site.run(1, whenStored("[0-9]{12}"));
}

async function restoreSnapshot(site: Site): Promise<void> {
  await site.put("saved");
  await site.run(1, ...(await backup("Manual snapshots")), "etcdctl del '' --prefix");
  await site.prepareRecovery();
  await site.restoreSnapshot("root/backup.db");
  await site.verify();
}

const recoverFromFirstMember = (heading: string) => async (site: Site) => {
  await site.put(`'${heading}'`);
  await site.prepareRecovery();
  await site.follow(1, ...(await recovery(heading)));
  for (const host of [2, 3] as const) await site.admit(host, addMember);
  await site.follow(1, ...(await operation("Rolling upgrade")));
  await site.verify();
};

async function salvage(site: Site): Promise<void> {
  await site.put("salvaged");
  await site.prepareRecovery();
  await site.follow(1, "rm -f /var/lib/snapshot.db", ...(await recovery("Salvage a corrupt database")));
  await site.restoreSnapshot("/var/lib/snapshot.db");
  await site.verify();
}

/** Root's tools must leave files that the service's user can open. etcd-ts adopts the converted directory again. */
async function checkAndConvert(site: Site): Promise<void> {
  const [stop, start] = ['systemctl stop "$unit"', 'systemctl start "$unit"'];
  await site.follow(2, stop, ...(await page("corruption.md")("Check a stopped member")), start);
  await site.follow(2, ...(await page("migrate.md")("Switch back")), start);
  await site.verify();
}

async function changeMembers(site: Site): Promise<void> {
  await site.admit(3, ...(await operation("Replace a failed member")), ...(await operation("Replace a member")));
  await site.verify();

  await site.changeMembers(3, ...(await operation("Remove a member")), ...(await operation("Replace a failed member")));
  await site.changeMembers(3, ...(await zones("Add a read replica")));
  await site.follow(1, ...(await zones("Keep the leader near the clients")));
  await site.verify();

  const reissue = `cd "$1"\n${certificates[1]!},IP:10.0.0.5\ncp member.* "$2"`;
  await site.sandbox.shell(reissue, site.dir, site.path(3, "/etc/etcd"));
  await site.sandbox.shell("ip -n host3 address add 10.0.0.5/24 dev eth0");
  await site.changeMembers(3, ...(await operation("Change a member's address")));
  assert.match(await site.run(3, "etcdctl member list"), /n3, https:..10.0.0.5:2380, https:..10.0.0.5:2379/);
  await site.verify();
}

async function rejectConfigurationFile(site: Site): Promise<void> {
  await site.run(1, "echo ETCD_CONFIG_FILE=/etc/etcd/etcd.yml >> /etc/default/etcd");
  await assert.rejects(site.run(1, setUpShell), /ETCD_DATA_DIR: set it by hand/);
}

/** Each step continues with the cluster that the previous one has left. */
const steps: Readonly<Record<string, (site: Site, t: TestContext) => Promise<void>>> = {
  "deploy with TLS and authentication": deploy,
  "load-test and tune": loadTestAndTune,
  "restore a continuous backup after the loss of all data": restoreBackupOnNewDisks,
  "restore a snapshot": restoreSnapshot,
  "continue from one member": recoverFromFirstMember("Continue from one member"),
  "start from a database file": recoverFromFirstMember("Start from a database file"),
  "salvage a database": salvage,
  "check and convert a stopped member": checkAndConvert,
  "replace a member, make it a read replica, and move it": changeMembers,
  "take no data directory from a unit that a configuration file overrides": rejectConfigurationFile,
};

for (const artifact of ["deb", "archive"] as const) {
  test(`the runbooks work on hosts that have only the ${artifact}`, { skip: longSkip() }, async (t) => {
    const path = await releaseArtifact(artifact);
    const files = [path, join(dirname(path), "SHA256SUMS")];
    const site = new Site(artifact, await bootHosts(t, { system: await debianSystem("bookworm"), count: 3, files }));
    for (const [name, step] of Object.entries(steps)) {
      // The load test takes minutes, and does not depend on the installation.
      if (artifact === "archive" && step === loadTestAndTune) continue;
      let hasPassed = false;
      await t.test(name, async (t) => {
        await step(site, t);
        hasPassed = true;
      });
      if (!hasPassed) break;
    }
  });
}
