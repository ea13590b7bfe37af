/** A server under load: started on an empty folder of its own, measured from outside. */
import { performance } from "node:perf_hooks";
import { join } from "node:path";
import { mkdtempSync, rmSync } from "node:fs";
import { Authority } from "../../src/platform/tls/authority.test-support.js";
import { freePorts, Member, until, type MemberOptions } from "../../test/support/index.js";
import { Subject, type Contestant, type Target } from "./subject.js";

interface ServerOptions {
  /** It has a port with mutual TLS, too. */
  readonly hasTls?: boolean;
  readonly flags?: readonly string[];
}

export class Server extends Subject {
  readonly contestant: Contestant;
  /** From the start of the process until it serves clients, on an empty folder. */
  readonly startMs: number;
  readonly #folder: string;
  readonly #secureTarget: Omit<Target, "pids"> | null;
  #member: Member;

  private constructor(
    contestant: Contestant,
    folder: string,
    started: { member: Member; ms: number },
    secureTarget: Omit<Target, "pids"> | null,
  ) {
    super();
    this.contestant = contestant;
    this.#folder = folder;
    this.#secureTarget = secureTarget;
    this.#member = started.member;
    this.startMs = started.ms;
  }

  static async start(
    contestant: Contestant,
    parent: string,
    { hasTls = false, flags = [] }: ServerOptions = {},
  ): Promise<Server> {
    const folder = mkdtempSync(join(parent, `etcd-ts-bench-${contestant.name}-`));
    const [clientPort, peerPort, securePort] = (await freePorts(3)) as [number, number, number];
    const { command } = contestant;
    const secure = hasTls ? secureOptions(join(folder, "pki"), clientPort, securePort) : null;
    const all = [...flags, ...(secure?.flags ?? [])];
    const options: MemberOptions = { command, dataDir: join(folder, "data"), clientPort, peerPort, flags: all };
    try {
      return new Server(contestant, folder, await startTimed(options), secure?.target ?? null);
    } catch (error) {
      rmSync(folder, { recursive: true, force: true });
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
    return this.contestant.name;
  }

  get port(): number {
    return this.#member.port;
  }
  get dataDir(): string {
    return this.#member.options.dataDir;
  }

  /** Its port with TLS. */
  get secureTarget(): Target {
    if (this.#secureTarget === null) throw new Error(`${this.name} was started without TLS`);
    return { ...this.#secureTarget, pids: this.pids };
  }

  /** It alone is leader, follower and all. */
  async target(): Promise<Target> {
    return this;
  }

  /** Stops it and starts it again on its data, with further flags if need be; the time until it serves clients. */
  async restart(flags: readonly string[] = []): Promise<number> {
    await this.#member.stop();
    const { options } = this.#member;
    const { member, ms } = await startTimed({ ...options, flags: [...(options.flags ?? []), ...flags] });
    this.#member = member;
    return ms;
  }

  /** Resolves once it has logged so many lines with that text. */
  logs(text: string, count: number): Promise<void> {
    return until(() => this.#member.log.filter((line) => line.includes(text)).length >= count, text);
  }

  /** All is there again after a restart. */
  async check(): Promise<void> {
    const revision = await this.revision();
    await this.restart();
    if ((await this.revision()) !== revision) {
      throw new Error(`${this.name}: a restart changed the revision`);
    }
  }

  async stop(): Promise<void> {
    await this.#member.stop();
    rmSync(this.#folder, { recursive: true, force: true });
  }

  async discard(): Promise<void> {
    await this.#member.kill();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}

function secureOptions(
  folder: string,
  clientPort: number,
  securePort: number,
): { readonly flags: readonly string[]; readonly target: Omit<Target, "pids"> } {
  const authority = new Authority(folder);
  const [own, client] = [authority.issue("server"), authority.issue("client")];
  const flags = [
    `--listen-client-urls=http://127.0.0.1:${clientPort},https://127.0.0.1:${securePort}`,
    `--cert-file=${own.certFile}`,
    `--key-file=${own.keyFile}`,
    `--trusted-ca-file=${authority.certFile}`,
    "--client-cert-auth",
  ];
  return { flags, target: { address: `127.0.0.1:${securePort}`, tls: { cert: client.certFile, key: client.keyFile } } };
}

async function startTimed(options: MemberOptions): Promise<{ member: Member; ms: number }> {
  const begin = performance.now();
  const member = await Member.start(options);
  return { member, ms: performance.now() - begin };
}
