/**
 * What the operator of a `Site` does in one seed: an installation, and then a few episodes, each of which is a routine
 * task or a routine mistake. The operator avoids only the situations in "What a member cannot know" of
 * docs/member-start.md; each such precaution is marked "Undetectable".
 */
import type { SimulationFailure } from "../checker.js";
import { Operator } from "./operator.js";
import { hasAcknowledged, type Host, type Site } from "./site.js";
import { Installation, type Volume } from "./volume.js";

type Episode = (operator: Operator, site: Site) => Promise<void>;

/** Time in which a process that should stay out of the cluster would have got in. */
const lingerMs = 12_000;
const othersThan = (host: Host, hosts: readonly Host[]): Host[] => hosts.filter((each) => each !== host);
/** Whether a host's settings name another one of `hosts`. */
const namesPeer = (host: Host, hosts: readonly Host[]): boolean =>
  othersThan(host, hosts).some(({ url }) => host.flags.some((flag) => flag.includes(url)));

function createHosts(operator: Operator, count: number): Host[] {
  const hosts = (operator.voters = Array.from({ length: count }, () => operator.site.addHost()));
  for (const host of hosts) operator.configure(host, hosts, "new");
  return hosts;
}

/** Brings an emptied host back. Without --rejoin-after-loss it refuses to start, and the operator replaces its member. */
async function repair(operator: Operator, host: Host, { owner }: Volume): Promise<void> {
  host.start();
  if (!operator.has("--rejoin-after-loss")) {
    await operator.site.run(operator.site.random.around(5000));
    await operator.replace(owner!.memberId, host, true);
    await operator.promote(host);
  }
  await operator.settle("liveness: an emptied host becomes a voter again");
}

const installations: Readonly<Record<string, Episode>> = {
  async "hosts start in any order"(operator, site) {
    const [first, ...others] = createHosts(operator, site.random.pick([1, 3, 3, 3, 5]));
    // An etcd member cannot confirm that a cluster is new.
    first!.runsEtcd = !operator.has("--wait-for-peers") && site.random.oneIn(4);
    operator.disturb();
    if (others.length > 0 && !operator.has("--wait-for-peers")) {
      await operator.startInAnyOrder(others);
      if (!(await site.run(60_000, () => others.every(({ serves }) => serves))))
        site.fail("liveness: a majority forms a new cluster", "");
    }
    await operator.startInAnyOrder(operator.voters);
    await operator.settle("liveness: a new cluster forms");
  },

  async "a founder is emptied in its first second"(operator, site) {
    const [host, ...others] = createHosts(operator, 3) as [Host, Host, Host];
    for (const each of operator.voters) each.start();
    const id = (): bigint => host.volume.owner?.memberId ?? 0n;
    const isPowerLost = site.random.oneIn(2);
    if (!isPowerLost) host.blockedUntilMs.proposals = site.random.pick([0, 10_000]);
    // Undetectable: the loss of a member of which the peers that it reaches have no record.
    const isKnown = (): boolean =>
      isPowerLost
        ? others.every(({ volume }) => volume.hasHeardOf(id()))
        : others.some(({ process }) => process !== null && hasAcknowledged(process, id()));
    await site.run(10_000, () => others.every(({ process }) => (process?.core?.term ?? 0) > 1), 5);
    await site.run(10_000, isKnown, 0.2);
    if (isPowerLost) for (const each of others) each.stop();
    const volume = operator.empty(host);
    host.blockedUntilMs.proposals = 0;
    if (isPowerLost) await operator.startInAnyOrder(operator.voters);
    else {
      host.start();
      await site.run(1000);
    }
    await repair(operator, host, volume);
  },

  async "hosts have run alone before"(operator, site) {
    const hosts = createHosts(operator, 3);
    const tried = hosts.slice(0, site.random.pick([1, 1, 2, 3]));
    for (const host of tried) {
      site.installation = new Installation();
      operator.configure(host, [host], "new");
      host.start();
      await site.run(10_000, () => host.serves);
      await site.run(1500);
      host.stop();
      operator.configure(host, hosts, "new");
    }
    site.installation = new Installation();
    await operator.startInAnyOrder(hosts);
    site.heal();
    const isOne = (): boolean =>
      new Set(hosts.flatMap(({ serves, volume }) => (serves ? volume.owner!.installation : []))).size < 2;
    // Undetectable: another cluster, for as long as no request reaches it.
    await site.run(lingerMs);
    if (await site.run(lingerMs, () => !isOne())) site.fail("one cluster serves under one --initial-cluster", "");
    for (const host of tried) operator.empty(host);
    await operator.settle("liveness: a new cluster forms");
  },
};

const episodes: Readonly<Record<string, Episode>> = {
  async "a volume is lost in a power failure"(operator, site) {
    if (operator.voters.length < 3) return;
    const [host, behind] = site.random.shuffled(operator.voters) as [Host, Host];
    behind.stop();
    await site.run(3000);
    for (const each of operator.voters) each.stop();
    const volume = site.random.oneIn(3) ? host.volume : operator.empty(host);
    if (volume === host.volume) {
      operator.dismiss(host);
      volume.marks.isLost = true;
      if (site.random.oneIn(3)) volume.files.clear();
    }
    if (site.random.oneIn(2)) operator.disturb();
    await operator.startInAnyOrder(operator.voters);
    if (volume.marks.isLost && !operator.has("--rejoin-after-loss")) operator.empty(host);
    await repair(operator, host, volume);
  },

  async "a host restarts during its rejoin"(operator, site) {
    if (operator.voters.length < 3 || !operator.has("--rejoin-after-loss")) return;
    const host = site.random.pick(operator.voters);
    const { owner } = operator.empty(host);
    site.rejoinRequested = () => {
      site.rejoinRequested = () => 0;
      site.timeline.after(site.random.around(50), () => host.exit("crashed"));
      return site.random.pick([0, 1500, 4000]);
    };
    await operator.settle("liveness: an emptied host becomes a voter again");
    await site.run(5000);
    // The operator has not noticed the rejoin, and follows the advice of an error message.
    const request = { ID: owner!.memberId, peerURLs: ["http://unused:2380"], inPlace: true };
    await operator.send(({ replacements }, done) => replacements.start(request, done));
    await operator.settle("the number of voters is the operator's choice");
  },

  async "a host is replaced by another"(operator, site) {
    const { random } = site;
    if (operator.voters.some(({ runsEtcd }) => runsEtcd)) return;
    const old = random.pick(operator.voters);
    const others = othersThan(old, operator.voters);
    if (others.length > 1 && random.oneIn(2)) old.stop();
    const successor = site.addHost();
    await operator.replace(old.volume.owner!.memberId, successor, false);
    if (random.oneIn(2)) {
      // A restart must not count the successor.
      for (const host of operator.voters) host.exit("crashed");
      if (!(await site.run(30_000, () => others.every(({ serves }) => serves))))
        site.fail("liveness: members restart", "");
    }
    if (operator.has("--rejoin-after-loss") && random.oneIn(2)) {
      successor.start();
      await site.run(30_000, () => (operator.memberAt(successor)?.name ?? "") !== "", 1);
      // Once it is a voter, its cluster may need it for a quorum.
      if (
        operator.leader?.process?.core?.raft.node.hasPendingConfChange === false &&
        operator.memberAt(successor)?.isLearner
      )
        operator.empty(successor);
    } else operator.disturb();
    operator.voters = [...others, successor];
    await operator.settle("liveness: a successor takes over");
    // Undetectable: an empty sole founder is a new cluster. So are two of three, unless they wait for their peers.
    old.stop();
    if (others.length === 0) return;
    // Undetectable: an empty founder whose settings, from before the cluster grew, name no peer.
    if (random.oneIn(2) && namesPeer(old, others)) operator.empty(old);
    old.start();
    await site.run(lingerMs);
    await operator.settle("the number of voters is the operator's choice");
    old.stop();
  },

  async "an address leads to an empty host"(operator, site) {
    if (operator.voters.length < 3) return;
    const voter = site.random.pick(operator.voters);
    const twin = Object.assign(site.addHost(voter.url), { flags: [...voter.flags, `--name=${voter.name}`] });
    const runsEtcd = operator.voters.map((host) => host.runsEtcd);
    if (site.random.oneIn(3)) for (const host of operator.voters) host.runsEtcd = true;
    // Undetectable: a voter that runs but has lost its address, because an etcd member does not report that it runs.
    if (site.random.oneIn(2) || operator.voters.some((host) => host.runsEtcd)) site.addresses.set(voter.url, voter);
    twin.start();
    await site.run(lingerMs);
    twin.stop();
    site.addresses.set(voter.url, voter);
    for (const [i, host] of operator.voters.entries()) host.runsEtcd = runsEtcd[i]!;
    await operator.settle("liveness: the voter stays");
  },

  async "the cluster grows"(operator, site) {
    if (operator.voters.length > 3) return;
    await grow(operator, site.addHost());
  },

  async "one member continues with --force-new-cluster"(operator, site) {
    const survivor = site.random.pick(operator.voters);
    const others = othersThan(survivor, operator.voters).slice(0, 2);
    await site.run(site.random.around(1000));
    // Undetectable: members that are running, but do not respond.
    for (const host of operator.voters) host.stop();
    const volumes = othersThan(survivor, operator.voters).map((host) => operator.empty(host));
    survivor.volume.marks.forcedAt = "";
    survivor.flags.push("--force-new-cluster");
    operator.voters = [survivor];
    await operator.settle("liveness: a forced member serves");
    for (const [i, host] of others.entries()) {
      // It first comes back with its old data.
      host.volume = volumes[i]!;
      if (site.random.oneIn(2)) host.start();
      await site.run(2000);
      operator.empty(host);
      await grow(operator, host);
    }
    // The flag is still set at the next reboot. If etcd has applied it, there is no marker.
    const hasMarker = others.length < 2 || site.random.oneIn(2);
    for (const host of hasMarker && site.random.oneIn(2) ? operator.voters : [survivor]) host.stop();
    if (!hasMarker) survivor.volume.marks.forcedAt = "";
    const { installation } = site;
    await site.run(site.random.around(2000));
    survivor.start();
    await site.run(5000);
    if (!hasMarker) survivor.flags = survivor.flags.filter((flag) => flag !== "--force-new-cluster");
    if (site.installation !== installation)
      site.fail("--force-new-cluster evicts no running majority", "after a reboot");
    await operator.settle("liveness: a member returns although --force-new-cluster is set");
  },

  async "a copy is forced at another address"(operator, site) {
    if (operator.has("--check-membership")) return;
    const original = site.random.pick(operator.voters);
    original.exit("stopped for a copy");
    const copy = (site.copy = site.addHost());
    copy.volume = original.volume.copy();
    copy.flags = [...original.flags, `--name=${original.name}`, "--force-new-cluster"];
    copy.start();
    await site.run(lingerMs);
    if (!copy.serves) site.fail("liveness: a forced copy serves", copy.exitReason);
    await operator.settle("a copy does not disturb the original");
    copy.stop();
  },

  async "a volume of an earlier installation comes back"(operator, site) {
    if (operator.voters.length !== 3) return;
    const hosts = operator.voters;
    const [host, victim] = site.random.shuffled(hosts) as [Host, Host];
    const reinstall = async (): Promise<Volume> => {
      const volumes = hosts.map((each) => operator.empty(each));
      site.installation = new Installation();
      operator.voters = hosts;
      for (const each of hosts) operator.configure(Object.assign(each, { runsEtcd: false }), hosts, "new");
      await operator.settle("liveness: a new cluster forms");
      await site.run(3000);
      return volumes[hosts.indexOf(host)]!;
    };
    await reinstall();
    await operator.remove(victim);
    await operator.settle("liveness: a member is removed");
    const leftover = await reinstall();
    // Undetectable: whether an etcd member is of another installation. Only a leader's messages outweigh its word.
    const runsEtcd = operator.leader !== host && site.random.oneIn(2);
    const own = host.volume;
    host.stop();
    Object.assign(host, { volume: leftover, runsEtcd }).start();
    if (!runsEtcd) operator.disturb();
    await site.run(lingerMs);
    host.stop();
    Object.assign(host, { volume: own, runsEtcd: false });
    await operator.settle("liveness: the healthy members stay");
  },

  async "a recovery interrupts a rejoin"(operator, site) {
    const [voter] = operator.voters as [Host];
    if (voter.runsEtcd || operator.has("--check-membership")) return;
    await shrinkToOne(operator);
    const learner = site.addHost();
    await operator.add(learner, true);
    const { id: formerId, peerURLs } = operator.memberAt(learner)!;
    voter.process!.core!.cluster.replacements.rejoin({ peerURLs, formerId }, () => {});
    await site.run(1000, () => operator.memberAt(learner) === undefined, 0.01);
    voter.stop();
    voter.volume.marks.forcedAt = "";
    voter.flags.push("--force-new-cluster");
    voter.start();
    await site.run(lingerMs);
    await operator.settle("the members are the operator's choice");
  },

  async "the sole voter is replaced while a read replica is down"(operator, site) {
    const [voter] = operator.voters as [Host];
    if (voter.runsEtcd || operator.has("--rejoin-after-loss")) return;
    await shrinkToOne(operator);
    const [replica, successor] = [site.addHost(), site.addHost()];
    await operator.add(replica, true);
    replica.start();
    await site.run(5000);
    replica.stop();
    await operator.replace(voter.volume.owner!.memberId, successor, false);
    successor.blockedUntilMs.dials = site.timeline.now + site.random.pick([0, 8000]);
    successor.start();
    await site.run(30_000, () => operator.memberAt(voter) === undefined && operator.leader === successor);
    voter.stop();
    await site.run(2000);
    const identityOf = ({ process }: Host): readonly string[] => process?.server?.history.identity ?? [];
    replica.start();
    await operator.promote(replica);
    operator.voters = [successor, replica];
    await operator.settle("liveness: a read replica returns");
    if (!identityOf(replica).some((id) => identityOf(successor).includes(id)))
      site.fail("a cluster keeps its lineage", "");
  },
};

async function shrinkToOne(operator: Operator): Promise<void> {
  for (const host of operator.voters.slice(1)) {
    await operator.remove(host);
    host.stop();
  }
}

/** Follows "Add a member". */
async function grow(operator: Operator, host: Host): Promise<void> {
  const isLearner = operator.site.random.oneIn(2);
  await operator.add(host, isLearner);
  operator.voters = [...operator.voters, host];
  const { flags } = host;
  operator.updateSettings();
  host.flags = flags;
  operator.disturb();
  await operator.startInAnyOrder([host]);
  if (isLearner) await operator.promote(host);
  await operator.settle("liveness: an added member joins");
}

/** The other voters run etcd, so the host must use their client API. */
async function rejoinThroughEtcd(operator: Operator, site: Site): Promise<void> {
  if (operator.voters.length < 3 || !operator.has("--rejoin-after-loss") || operator.has("--wait-for-peers")) return;
  site.note({ name: "operator" }, "an emptied host rejoins through etcd members");
  const host = site.random.pick(operator.voters);
  // Undetectable: the address of a cluster none of whose other members is in the host's settings.
  if (!namesPeer(host, operator.voters)) operator.configure(host, operator.voters, "existing");
  for (const each of operator.voters) each.runsEtcd = each !== host;
  await repair(operator, host, operator.empty(host));
}

/** Plays one seed, and returns the first violation. */
export async function runSite(site: Site): Promise<SimulationFailure | null> {
  const operator = new Operator(site);
  const play = (choices: Readonly<Record<string, Episode>>): Promise<void> => {
    const [name, episode] = site.random.pick(Object.entries(choices));
    site.note({ name: "operator" }, `${name} ${operator.shared.join(" ")}`);
    return episode(operator, site);
  };
  try {
    await play(installations);
    for (let i = 0; i < 2; i++) await play(episodes);
    await rejoinThroughEtcd(operator, site);
    return null;
  } catch (error) {
    return site.failed(error, "operator");
  } finally {
    for (const host of site.hosts) host.process?.kill();
  }
}
