/** A control plane and a simulated node for the release `etcd`, and what an operator does and checks there. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import {
  releaseArtifact,
  Sandbox,
  sandboxSkip,
  temporaryDir,
  unpackImage,
  until,
  type TemporaryDir,
  skipUnlessLong,
} from "../../support/index.js";
import { ControlPlane } from "./control-plane.js";
import type { Helm } from "./programs.js";
import { SimulatedNode } from "./simulated-node.js";

export const skip = skipUnlessLong || sandboxSkip();

export class Site {
  plane!: ControlPlane;
  sandbox!: Sandbox;
  node!: SimulatedNode;
  /** The keys whose puts were acknowledged. */
  written: string[] = [];
  #nodeRun!: Promise<void>;
  #hasFailed = false;

  /** Registers the hooks that start and stop the site in the current suite. */
  constructor(helm: Helm) {
    let dir: TemporaryDir;
    before(async () => {
      dir = await temporaryDir();
      const image = await unpackImage(await releaseArtifact("image"), join(dir.path, "image"));
      this.plane = await ControlPlane.start(dir.path, helm);
      this.sandbox = await Sandbox.open();
      this.node = new SimulatedNode(this.plane, this.sandbox, image);
      this.#nodeRun = this.node.run();
    });
    after(async () => {
      this.node.stop();
      await this.#nodeRun.catch(() => {});
      await Promise.all([this.sandbox.close(), this.plane.stop()]);
      await dir.remove();
    });
  }

  /** Registers a test that continues from the state that the previous one has left. */
  step(name: string, body: () => Promise<void>): void {
    test(name, async () => {
      assert.ok(!this.#hasFailed, "an earlier step has failed");
      this.#hasFailed = true;
      await Promise.race([body(), this.#nodeRun]);
      this.#hasFailed = false;
    });
  }

  /** Returns the log output of a member's pod or, for "controller", of the newest controller. */
  logOf(pod: string): string {
    const running = pod === "controller" ? [...this.node.controllers.values()].at(-1) : this.node.pods.get(pod);
    return running?.container?.process.stderr ?? "";
  }

  readonly logs = (): string =>
    [...this.node.pods.keys(), "controller"].map((pod) => `${pod}: ${this.logOf(pod).slice(-2000)}`).join("\n");

  waitForLog(pod: string, text: string): Promise<void> {
    return until(() => this.logOf(pod).includes(text), this.logs);
  }

  async exec(pod: string, command: string): Promise<string> {
    const { status, stdout, stderr } = await this.node.pods.get(pod)!.container!.exec(["/bin/sh", "-c", command]);
    if (status !== 0) throw new Error(`${command} in ${pod}: ${stdout}${stderr}`);
    return stdout;
  }

  /** Runs commands line by line. There is no kubelet to serve `kubectl exec`. */
  async run(block: string): Promise<void> {
    for (const line of block.trim().split("\n")) {
      const [, pod, command] = /^kubectl exec (\S+) -- (.*)/.exec(line) ?? [];
      await (pod === undefined ? this.plane.shell(line) : this.exec(pod, command!)).catch((error: unknown) => {
        throw new Error(`${String(error)}\n${this.logs()}`, { cause: error });
      });
    }
  }

  /** Deletes a pod, and keeps its successor pending until `node.held` is cleared. */
  takeDown(pod: string): Promise<void> {
    this.node.held.add(pod);
    return this.run(`kubectl delete pod ${pod}`);
  }

  /** Returns the IDs of the voters, by name. */
  async voters(pod = "etcd-0"): Promise<Map<string, string>> {
    const rows = (await this.exec(pod, "etcdctl member list"))
      .trim()
      .split("\n")
      .map((row) => row.split(", "));
    return new Map(rows.filter((row) => row.at(-1) === "false").map(([id, , name]) => [name!, id!]));
  }

  async put(pod: string): Promise<void> {
    const key = `key-${crypto.randomUUID()}`;
    await this.exec(pod, `etcdctl put ${key} value`);
    this.written.push(key);
  }

  /** Waits for `size` ready pods, and asserts that each is a voter with every acknowledged write. */
  async assertHealthy(size: number): Promise<void> {
    const { pods } = this.node;
    await until(
      () => pods.size === size && [...pods.values()].every(({ isReady, isDeleted }) => isReady && !isDeleted),
      this.logs,
    );
    assert.equal((await this.voters()).size, size);
    await this.put("etcd-0");
    for (const pod of pods.keys()) {
      const keys = new Set((await this.exec(pod, "etcdctl get --prefix key- --keys-only")).split("\n"));
      assert.deepEqual(
        this.written.filter((key) => !keys.has(key)),
        [],
        `writes are missing on ${pod}`,
      );
    }
  }
}
