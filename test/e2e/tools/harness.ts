/** Test harness for the command-line tools. It runs an etcd-ts member in a temporary directory. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { Member, optionsWithFixedIds, ourBinDir, ourCommand, temporaryDir } from "../../support/index.js";
import { runOwnEtcdctl } from "../own-etcdctl.js";
import type { ProgramResult } from "../pair.js";

export const programPath = (name: "etcd" | "etcdctl" | "etcdutl"): string => join(ourBinDir, name);

export class ToolHarness {
  member: Member;
  readonly directory: string;
  readonly #remove: () => Promise<void>;

  private constructor(member: Member, directory: string, remove: () => Promise<void>) {
    this.member = member;
    this.directory = directory;
    this.#remove = remove;
  }

  /** Starts a member. `flagsIn` receives the temporary directory and returns additional flags. */
  static async start(
    flagsIn: (directory: string) => readonly string[] = () => [],
    command = ourCommand(),
    { advertisesRealUrl = false } = {},
  ): Promise<ToolHarness> {
    const { path, remove } = await temporaryDir();
    const flags = ["--unsafe-no-fsync", ...flagsIn(path)];
    const options = await optionsWithFixedIds(command, join(path, "data"), flags);
    // `--cluster` connects to the advertised URL.
    const advertised = advertisesRealUrl ? { advertiseClientUrl: `http://127.0.0.1:${options.clientPort}` } : {};
    return new ToolHarness(await Member.start({ ...options, ...advertised }), path, remove);
  }

  get endpoint(): string {
    return `127.0.0.1:${this.member.port}`;
  }

  /** Runs etcdctl in this process. */
  run(args: readonly string[], stdin?: string | Uint8Array): Promise<ProgramResult> {
    return runOwnEtcdctl([`--endpoints=${this.endpoint}`, ...args], stdin);
  }

  /** Runs etcdctl, which must succeed, and returns its output. */
  async ctl(...args: readonly string[]): Promise<string> {
    const { stdout, stderr, code } = await this.run(args);
    assert.equal(code, 0, stderr);
    return stdout;
  }

  async restart(): Promise<void> {
    await this.member.stop();
    this.member = await Member.start(this.member.options);
  }

  async stop(): Promise<void> {
    await this.member.kill();
    await this.#remove();
  }
}
