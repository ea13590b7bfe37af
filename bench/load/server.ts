/** A single server under test. It starts with an empty data directory of its own and is measured from the outside. */
import { performance } from "node:perf_hooks";
import { join } from "node:path";
import { mkdtempSync, rmSync } from "node:fs";
import { freePorts, Member, until, type MemberOptions } from "../../test/support/index.js";
import { issueCertificates, listenFlag } from "./certificates.js";
import { SystemUnderTest, type Implementation, type Target } from "./system-under-test.js";

interface ServerOptions {
  /** Also listen on a port with mutual TLS. */
  readonly hasTls?: boolean;
  readonly flags?: readonly string[];
}

export class Server extends SystemUnderTest {
  readonly implementation: Implementation;
  /** Time from the start of the process, with an empty data directory, until it serves clients. */
  readonly startMs: number;
  readonly #dir: string;
  readonly #secureTarget: Omit<Target, "pids"> | null;
  #member: Member;

  private constructor(
    implementation: Implementation,
    dir: string,
    started: { member: Member; ms: number },
    secureTarget: Omit<Target, "pids"> | null,
  ) {
    super();
    this.implementation = implementation;
    this.#dir = dir;
    this.#secureTarget = secureTarget;
    this.#member = started.member;
    this.startMs = started.ms;
  }

  static async start(
    implementation: Implementation,
    parent: string,
    { hasTls = false, flags = [] }: ServerOptions = {},
  ): Promise<Server> {
    const dir = mkdtempSync(join(parent, `etcd-ts-bench-${implementation.name}-`));
    const [clientPort, peerPort, securePort] = (await freePorts(3)) as [number, number, number];
    const { command } = implementation;
    const secure = hasTls ? secureOptions(join(dir, "pki"), clientPort, securePort) : null;
    const all = [...flags, ...(secure?.flags ?? [])];
    const options: MemberOptions = { command, dataDir: join(dir, "data"), clientPort, peerPort, flags: all };
    try {
      return new Server(implementation, dir, await startTimed(options), secure?.target ?? null);
    } catch (error) {
      rmSync(dir, { recursive: true, force: true });
      throw error;
    }
  }

  get pid(): number {
    return this.#member.pid;
  }
  get pids(): readonly number[] {
    return [this.pid];
  }
  get name(): string {
    return this.implementation.name;
  }

  get port(): number {
    return this.#member.port;
  }
  get dataDir(): string {
    return this.#member.options.dataDir;
  }

  /** Waits for a log line that contains `text`. */
  waitForLog(text: string, msMax: number): Promise<string> {
    return this.#member.waitForLog(text, msMax);
  }

  hasLogged(text: string): boolean {
    return this.#member.log.some((line) => line.includes(text));
  }

  /** The server's TLS port, as a load target. */
  get secureTarget(): Target {
    if (this.#secureTarget === null) throw new Error(`${this.name} was started without TLS`);
    return { ...this.#secureTarget, pids: this.pids };
  }

  /** A single server is the target for every destination. Its TLS port is used if it has one. */
  async target(): Promise<Target> {
    return this.#secureTarget === null ? this : this.secureTarget;
  }

  /**
   * Restarts the server on its data, optionally with additional flags. Returns the milliseconds until it serves
   * clients.
   */
  async restart(flags: readonly string[] = []): Promise<number> {
    await this.#member.stop();
    const { options } = this.#member;
    const { member, ms } = await startTimed({ ...options, flags: [...(options.flags ?? []), ...flags] });
    this.#member = member;
    return ms;
  }

  /** Resolves once the server has logged `count` lines that contain `text`. */
  waitForLogLines(text: string, count: number): Promise<void> {
    return until(() => this.#member.log.filter((line) => line.includes(text)).length >= count, text);
  }

  /** Checks that a restart preserves the revision. */
  async check(): Promise<void> {
    const revision = await this.revision();
    await this.restart();
    if ((await this.revision()) !== revision) {
      throw new Error(`${this.name}: a restart changed the revision`);
    }
  }

  async stop(): Promise<void> {
    await this.#member.stop();
    rmSync(this.#dir, { recursive: true, force: true });
  }

  async discard(): Promise<void> {
    await this.#member.kill();
    rmSync(this.#dir, { recursive: true, force: true });
  }
}

function secureOptions(
  dir: string,
  clientPort: number,
  securePort: number,
): { readonly flags: readonly string[]; readonly target: Omit<Target, "pids"> } {
  const { flags, client } = issueCertificates(dir);
  return {
    // A single member has no TLS listener for peers.
    flags: [...flags.filter((flag) => !flag.startsWith("--peer-")), listenFlag({ clientPort, securePort })],
    target: { address: `127.0.0.1:${securePort}`, tls: client },
  };
}

async function startTimed(options: MemberOptions): Promise<{ member: Member; ms: number }> {
  const startMs = performance.now();
  const member = await Member.start(options);
  return { member, ms: performance.now() - startMs };
}
