/**
 * Runs the commands of a page in docs/ exactly as written. Each of the page's hosts is mapped to a loopback address.
 */
import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { Member, packageRoot, until } from "../../support/index.js";
import { programEnv } from "../pair.js";

const run = promisify(execFile);
export const hosts = [1, 2, 3] as const;
/** Host 4 is a spare one. */
export type Host = (typeof hosts)[number] | 4;

const net = `127.${1 + (process.pid % 250)}.${1 + (Math.floor(process.pid / 250) % 250)}`;

/**
 * Returns the page's code blocks in `language`, in order and without list indentation. With `heading`, returns only
 * those in that section.
 */
export async function blocksOf(
  page: string,
  language: "sh" | "console" | "text" | "json" | "yaml",
  heading?: string,
): Promise<readonly string[]> {
  const text = await readFile(join(packageRoot, "docs", page), "utf8");
  const [, section = ""] = heading === undefined ? ["", text] : text.split(new RegExp(`^#+ ${heading}$`, "m"));
  const part = heading === undefined ? text : section.split(/^#+ /m)[0]!;
  return [...part.matchAll(new RegExp(`^( *)\`\`\`${language}\\n(.*?)^ *\`\`\`$`, "gms"))].map(
    ([, indent = "", block = ""]) => block.replaceAll(new RegExp(`^${indent}`, "gm"), ""),
  );
}

/** One of the first hosts, or a spare one. */
export type Machine = Host | 4;

export class Operator {
  readonly serving = new Map<Machine, Member>();
  readonly #rootDir: string;
  readonly #toolsDir: string;

  /** `rootDir` holds the hosts' files, and `toolsDir` holds the `etcdctl` that they use. */
  constructor(rootDir: string, toolsDir: string) {
    this.#rootDir = rootDir;
    this.#toolsDir = toolsDir;
  }

  /** Rewrites the addresses and paths in text from a page for the given host. */
  #onHost(host: Machine, text: string): string {
    return text
      .replaceAll("127.0.0.1", `${net}.${100 + host}`)
      .replaceAll("10.0.0.", `${net}.`)
      .replaceAll(/\/(var\/lib|etc)\//g, `${this.#rootDir}/${host}/$1/`);
  }

  /** Runs shell commands on a host and returns their output. */
  async runCommands(host: Machine, ...commands: readonly string[]): Promise<string> {
    const script = `set -e\n${commands.map((command) => this.#onHost(host, command)).join("\n")}`;
    const PATH = `${this.#toolsDir}:${process.env["PATH"]}`;
    const { stdout } = await run("bash", ["--norc", "-c", script], { env: { ...programEnv, PATH } });
    return stdout;
  }

  /** Runs the commands, and retries as long as the cluster reports that it is unhealthy or has no leader. */
  async runWithRetry(host: Machine, ...commands: readonly string[]): Promise<void> {
    const isDone = (): Promise<boolean> =>
      this.runCommands(host, ...commands).then(
        () => true,
        (error: Error) => {
          if (/unhealthy cluster|no leader|leader changed/.test(error.message)) return false;
          throw error;
        },
      );
    await until(isDone, "the cluster is healthy");
  }

  /** Runs commands of which the last starts a member. `server` replaces the command `etcd` in them. */
  async serve(host: Machine, server: string, ...commands: readonly string[]): Promise<void> {
    const typed = commands.map((command) => this.#onHost(host, command)).join("\n");
    const script = typed.replace(/^etcd(?=\s)/m, `exec ${server}`);
    const options = { command: ["bash", "--norc", "-c", script], dataDir: "", clientPort: 2379, peerPort: 2380 };
    const member = Member.launchBare(options, []);
    this.serving.set(host, member);
    await member.ready();
  }

  async killMembers(): Promise<void> {
    await Promise.all([...this.serving.values()].map((member) => member.kill()));
  }
}
