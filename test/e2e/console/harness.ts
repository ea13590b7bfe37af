/** Runs `etcdctl console` for a test, and makes its calls as the page does. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import type { TestContext } from "node:test";
import { startEtcd, type StartOptions, type TestCluster } from "../../../src/testing/index.js";
import type { Calls, Failure, RequestOf, ResponseOf } from "../../../src/tools/console/index.js";
import { ourBinaries } from "../../support/index.js";

export const { etcdctl } = ourBinaries;

export async function startCluster(t: TestContext, options: StartOptions = {}): Promise<TestCluster> {
  const cluster = await startEtcd({ program: ourBinaries.etcd, ...options });
  t.after(() => cluster.close());
  return cluster;
}

export class RunningConsole {
  readonly link: string;
  readonly origin: string;
  readonly token: string;
  /** Ends the process with SIGTERM, and returns its exit code and all of its output. */
  readonly stop: () => Promise<{ code: number | null; output: string }>;

  private constructor(link: string, stop: RunningConsole["stop"]) {
    this.link = link;
    this.origin = new URL(link).origin;
    this.token = link.split("#token=")[1]!;
    this.stop = stop;
  }

  /** Rejects with the command's output if it exits. `env` has the ETCDCTL_* variables. */
  static async start(
    t: TestContext,
    env: Readonly<Record<string, string>>,
    flags: readonly string[] = [],
    program = etcdctl,
  ): Promise<RunningConsole> {
    const timeout = flags.some((flag) => flag.startsWith("--command-timeout")) ? [] : ["--command-timeout=60s"];
    const args = ["console", "--listen=127.0.0.1:0", ...timeout, ...flags];
    const child = spawn(program, args, { env: { PATH: process.env["PATH"], ...env } });
    const closed = once(child, "close");
    let output = "";
    const stop: RunningConsole["stop"] = async () => {
      child.kill();
      await closed;
      return { code: child.exitCode, output };
    };
    t.after(stop);
    const link = await new Promise<string>((resolve, reject) => {
      const append = (chunk: Buffer): void => {
        output += chunk.toString();
        const found = /(\S+#token=\S+)\n/.exec(output);
        if (found !== null) resolve(found[1]!);
      };
      child.stdout.on("data", append);
      child.stderr.on("data", append);
      closed.then(() => reject(new Error(`exit code ${child.exitCode}: ${output}`)), reject);
    });
    return new RunningConsole(link, stop);
  }

  post(name: string, request: unknown, signal: AbortSignal | null = null): Promise<Response> {
    const headers = { origin: this.origin, authorization: `Bearer ${this.token}` };
    return fetch(`${this.origin}/api/${name}`, { method: "POST", headers, body: JSON.stringify(request), signal });
  }

  /** Rejects with "kind: message" if the call fails. */
  async call<Name extends keyof Calls>(name: Name, request: RequestOf<Name>): Promise<ResponseOf<Name>> {
    const response = await this.post(name, request);
    if (response.ok) return (await response.json()) as ResponseOf<Name>;
    const { kind, message } = (await response.json()) as Failure;
    throw new Error(`${kind}: ${message}`);
  }
}
