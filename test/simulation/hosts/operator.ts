/** The commands of the operator of a `Site`, and the state that the operator expects. */
import type { MemberCore } from "../../../src/server/index.js";
import type { Member } from "../../../src/state/membership/index.js";
import type { Host, Site } from "./site.js";
import { Volume } from "./volume.js";

/** Time within which the cluster must reach the expected state once all faults have ended. */
const settleMs = 90_000;
const commandMs = 8000;

type Command = (cluster: MemberCore["cluster"], done: (outcome: { readonly error: Error | null }) => void) => unknown;

export class Operator {
  readonly site: Site;
  /** The flags that all hosts share. */
  readonly shared: readonly string[];
  /** The hosts that should be the voters. */
  voters: Host[] = [];
  #disturbances = 0;

  constructor(site: Site) {
    const unattended = ["--rejoin-after-loss", "--wait-for-peers"];
    this.site = site;
    this.shared = site.random.pick([[], [], unattended.slice(0, 1), unattended, [...unattended, "--check-membership"]]);
  }

  has(flag: string): boolean {
    return this.shared.includes(flag);
  }

  /** Writes the settings of a host. */
  configure(host: Host, members: readonly Host[], state: "new" | "existing"): void {
    const list = members.map(({ name, url }) => `${name}=${url}`).join();
    host.flags = [...this.shared, `--initial-cluster=${list}`, `--initial-cluster-state=${state}`];
  }

  /** --check-membership needs every host's settings to follow the size of the cluster. Other settings stay stale. */
  updateSettings(): void {
    if (!this.has("--check-membership")) return;
    for (const host of this.voters) {
      const forced = host.flags.filter((flag) => flag === "--force-new-cluster");
      this.configure(host, this.voters, "existing");
      host.flags.push(...forced);
    }
  }

  /** Starts the hosts in any order, each with a network that may come up later. */
  async startInAnyOrder(hosts: readonly Host[]): Promise<void> {
    const { site } = this;
    for (const host of site.random.shuffled(hosts)) {
      if (site.random.oneIn(2)) this.#isolate(host, site.random.around(3000));
      host.start();
      await site.run(site.random.pick([0, 100, 3000, 6000]) * site.random.fraction());
    }
  }

  #isolate(host: Host, forMs: number): void {
    this.site.note(host, `is cut off for ${Math.round(forMs)} ms`);
    for (const other of this.site.hosts) {
      this.site.cut(host, other, forMs);
      this.site.cut(other, host, forMs);
    }
  }

  /** Crashes hosts and cuts links at random, until `settle`. */
  disturb(): void {
    const { random, timeline, hosts } = this.site;
    const run = ++this.#disturbances;
    const next = (left: number): void =>
      timeline.after(random.around(3000), () => {
        if (run !== this.#disturbances || left === 0) return;
        const host = random.pick(hosts);
        const kind = random.below(4);
        if (kind < 2) host.exit("crashed");
        else if (kind === 2) this.#isolate(host, random.around(2000));
        else this.site.cut(host, random.pick(hosts), random.around(2000));
        next(left - 1);
      });
    next(random.below(6));
  }

  /** Stops a host, and gives it an empty volume. Returns the previous one. */
  empty(host: Host): Volume {
    const { volume } = host;
    host.stop();
    this.dismiss(host);
    host.volume = new Volume();
    this.site.note(host, "gets an empty volume");
    return volume;
  }

  dismiss({ volume: { owner } }: Host): void {
    owner?.installation.dismissed.add(owner.memberId);
  }

  get leader(): Host | undefined {
    const { hosts, installation } = this.site;
    return hosts.find(({ process, volume }) => process?.core?.isLeader && volume.owner?.installation === installation);
  }

  /** The members according to the leader. */
  get members(): readonly Member[] {
    return [...(this.leader?.process?.core?.cluster.view.members.values() ?? [])];
  }

  memberAt({ url }: Host): Member | undefined {
    return this.members.find(({ peerURLs }) => peerURLs.includes(url));
  }

  /** Sends a command to the leader, and waits for its outcome or a timeout. */
  async send(command: Command): Promise<void> {
    await this.site.run(settleMs, () => this.leader !== undefined);
    const process = this.leader?.process;
    let isDone = false;
    process?.main.run(0, () => command(process.core!.cluster, () => (isDone = true)));
    await this.site.run(commandMs, () => isDone);
  }

  /** Repeats a command until the leader's member list shows its effect. */
  async repeat(name: string, command: Command, isDone: () => boolean): Promise<void> {
    const { site } = this;
    const hasEffect = (): boolean => this.leader !== undefined && isDone();
    site.note({ name: "operator" }, name);
    for (const endMs = site.timeline.now + settleMs; !hasEffect(); await site.run(1000, hasEffect)) {
      if (site.timeline.now > endMs) site.fail(`liveness: ${name} succeeds`, this.#describe());
      await this.send(command);
    }
  }

  /** Runs `member add`, and configures the host with the printed settings. */
  async add(host: Host, isLearner: boolean): Promise<void> {
    const add: Command = ({ reconfiguration }, done) => reconfiguration.add([host.url], isLearner, done);
    await this.repeat("member add", add, () => this.memberAt(host) !== undefined);
    this.#configureNew(host);
  }

  async remove(host: Host): Promise<void> {
    const { memberId } = host.volume.owner!;
    this.dismiss(host);
    const remove: Command = ({ reconfiguration }, done) => reconfiguration.remove(memberId, done);
    await this.repeat("member remove", remove, () => this.members.every(({ id }) => id !== memberId));
    this.voters = this.voters.filter((each) => each !== host);
    this.updateSettings();
  }

  /** Starts `member replace`, and configures the host with the printed settings. */
  async replace(oldId: bigint, successor: Host, inPlace: boolean): Promise<void> {
    const request = { ID: oldId, peerURLs: [successor.url], inPlace };
    this.site.installation.dismissed.add(oldId);
    const replace: Command = ({ replacements }, done) => replacements.start(request, done);
    await this.repeat("member replace", replace, () => (this.memberAt(successor)?.id ?? oldId) !== oldId);
    this.#configureNew(successor);
  }

  #configureNew(host: Host): void {
    const hosts = this.members.map(({ peerURLs }) => this.site.addresses.get(peerURLs[0]!)!);
    this.configure(host, hosts, "existing");
  }

  /** Promotes a host's learner, unless it does so itself. */
  async promote(host: Host): Promise<void> {
    const promote: Command = ({ reconfiguration }, done) =>
      host.serves && !this.has("--rejoin-after-loss")
        ? reconfiguration.promote(host.volume.owner!.memberId, done)
        : done({ error: null });
    await this.repeat("member promote", promote, () => this.memberAt(host)?.isLearner === false);
  }

  /** Ends all faults, and checks that exactly `voters` serve, with every write, and that no other cluster does. */
  async settle(kind: string): Promise<void> {
    const { site } = this;
    this.#disturbances++;
    site.heal();
    for (const host of this.voters) host.start();
    const lastIndex = Math.max(0, ...site.installation.applied.keys());
    const isCurrent = (host: Host): boolean => {
      const member = this.memberAt(host);
      if (!host.serves || member?.isLearner !== false || member.id !== host.volume.owner?.memberId) return false;
      return host.volume.owner.installation === site.installation && host.volume.backend.flushedIndex > lastIndex;
    };
    const isRival = (host: Host): boolean => host.serves && host !== site.copy && !this.voters.includes(host);
    const isSettled = (): boolean =>
      this.members.length === this.voters.length && this.voters.every(isCurrent) && !site.hosts.some(isRival);
    if (!(await site.run(settleMs, isSettled))) site.fail(kind, this.#describe());
    this.updateSettings();
  }

  #describe(): string {
    const members = this.members.map(({ peerURLs, isLearner }) => `${peerURLs.join()}${isLearner ? " (learner)" : ""}`);
    const hosts = this.site.hosts.map(({ name, serves, process, exitReason }) => {
      if (serves) return `${name} serves`;
      return process?.core ? `${name} runs` : `${name} does not run (${exitReason})`;
    });
    return `${hosts.join("; ")}; members: ${members.join(", ")}`;
  }
}
