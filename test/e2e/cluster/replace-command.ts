/** Runs `etcdctl member replace`, which waits for a member that the test must start in the meantime. */
import assert from "node:assert/strict";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { ourCommand, until, type Cluster, type ClusterMember } from "../../support/index.js";
import { ownEtcdctl } from "../own-etcdctl.js";

export const hexId = async (member: ClusterMember): Promise<string> => BigInt(await member.id()).toString(16);

export const endpointsFlag = (members: readonly ClusterMember[]): string =>
  `--endpoints=${members.map(({ clientPort }) => `127.0.0.1:${clientPort}`).join()}`;

/** Returns a member that is stopped with the cluster, but is not one of its `members` yet. */
export async function spareMember(cluster: Cluster): Promise<ClusterMember> {
  const spare = await cluster.allocateMember();
  cluster.members.pop();
  cluster.onStop(() => void spare.member?.kill());
  return spare;
}

export class ReplaceCommand {
  /** Standard output and standard error. */
  output = "";
  readonly #child: ChildProcess;
  readonly #added: ClusterMember;
  #code: number | null | undefined;

  constructor(
    cluster: Cluster,
    oldId: string,
    added: ClusterMember,
    flags = [endpointsFlag([...cluster.members, added])],
  ) {
    const args = ["member", "replace", oldId, `--name=${added.name}`, `--peer-urls=${added.peerUrl}`, ...flags];
    const child = spawn(ownEtcdctl, args, { env: { PATH: process.env["PATH"] } });
    for (const stream of [child.stdout, child.stderr])
      stream.on("data", (bytes: Buffer) => (this.output += String(bytes)));
    child.once("close", (code) => (this.#code = code));
    cluster.onStop(() => child.kill());
    this.#child = child;
    this.#added = added;
  }

  /** Waits for the settings, and returns the new member's ID and --initial-cluster. */
  async settings(): Promise<{ id: string; initialCluster: string }> {
    const pattern = /^Member +(\w+) added as learner.*^ETCD_INITIAL_CLUSTER="(.*?)"$/ms;
    await until(
      () => pattern.test(this.output) || this.#code !== undefined,
      () => `the settings: ${this.output}`,
    );
    const [, id = "", initialCluster = ""] = pattern.exec(this.output) ?? assert.fail(this.output);
    return { id, initialCluster };
  }

  async launchMember(command = ourCommand(), flags: readonly string[] = []): Promise<void> {
    this.#added.launch(command, (await this.settings()).initialCluster, "existing", flags);
  }

  async succeeds(): Promise<void> {
    await this.#exits(0, /^Member +\w+ replaced by +\w+ in cluster/m);
  }

  async fails(message: RegExp): Promise<void> {
    await this.#exits(1, message);
  }

  async kill(): Promise<void> {
    this.#child.kill("SIGKILL");
    await once(this.#child, "close");
  }

  async #exits(code: number, message: RegExp): Promise<void> {
    await until(
      () => this.#code !== undefined,
      () => `the command exits: ${this.output}${this.#added.member?.log.slice(-20).join("\n")}`,
    );
    assert.match(this.output, message);
    assert.equal(this.#code, code, this.output);
  }
}
