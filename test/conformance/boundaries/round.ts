/** Plans one round of boundary cases from a seed, and runs it against servers that must not exit. */
import { writeFileSync } from "node:fs";
import { createServer, type AddressInfo } from "node:net";
import { once } from "node:events";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { Prng, temporaryDirOf, type Cluster, type Member } from "../../support/index.js";
import { encodedLabel, requestCases } from "./cases.js";
import { fieldsOf, type Plain } from "./message.js";
import { hasJsonRoute, methodOf, Session, type Step } from "./session.js";
import { tokenCases, tokenSecret } from "./tokens.js";

export interface RoundOptions {
  readonly seed: number;
  /** Number of random cases with two boundary values, before the stride applies. */
  readonly pairs: number;
  /** Only every nth case is sent. The seed selects which, so this many consecutive seeds cover all cases. */
  readonly stride: number;
  /** Like `stride`, for the cases at a size limit, which cost the most. */
  readonly sizeLimitStride: number;
  readonly requestBytesMax: number;
}

/** The requests that are sent with each token: a write, a read and an administrator's call. */
const tokenRequests: Readonly<Record<string, Plain>> = {
  "KV/Put": { key: "k" },
  "KV/Range": { key: "k" },
  "Auth/AuthStatus": {},
};

/**
 * Cases that a stride never skips: the values that become database keys or part of an entry's header, and the encoding
 * on which etcd's releases are known to disagree.
 */
const alwaysSent = /Add (name|peerURLs): [^:]*$|Put token revision|range_end: \S+ as an explicit default$/;

export const processesOf = ({ members }: Cluster): Member[] => members.map(({ member }) => member!);

export class Round {
  /** A directory for the servers' files. */
  readonly dir: string;
  readonly #cleanups: (() => unknown)[] = [];
  readonly #options: RoundOptions;

  constructor(t: TestContext, options: RoundOptions) {
    // Hooks run in the order of their registration, and the servers must stop before their directory is removed.
    t.after(async () => {
      for (const cleanup of this.#cleanups.toReversed()) await cleanup();
    });
    this.#options = options;
    this.dir = temporaryDirOf(t);
    writeFileSync(join(this.dir, "secret"), tokenSecret);
  }

  get seed(): number {
    return this.#options.seed;
  }

  /** The flags that every server of the round needs. */
  get flags(): readonly string[] {
    return [
      `--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key=${join(this.dir, "secret")}`,
      `--max-request-bytes=${this.#options.requestBytesMax}`,
      "--bcrypt-cost=4",
      "--max-learners=3",
      "--strict-reconfig-check=false",
      "--unsafe-no-fsync",
    ];
  }

  /** Registers a function to call when the test ends, even if it has failed. */
  atEnd(cleanup: () => unknown): void {
    this.#cleanups.push(cleanup);
  }

  /** Opens a session with the members at `ports`. The learners that it adds point to a listener of this process. */
  async openSession(ports: readonly number[]): Promise<Session> {
    const listener = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
    await once(listener, "listening");
    const peerUrl = `http://127.0.0.1:${(listener.address() as AddressInfo).port}`;
    this.atEnd(() => listener.close());
    const session = await Session.open({ ports, peerUrl, requestBytesMax: this.#options.requestBytesMax });
    this.atEnd(() => session.close());
    return session;
  }

  /**
   * Calls `send` for each step, first without and then with authentication. Throws with the last steps and the member's
   * last log lines as soon as a member exits.
   */
  async run(
    sessions: readonly Session[],
    members: readonly Member[],
    send: (step: Step) => Promise<void>,
    seed = this.#options.seed,
  ): Promise<void> {
    const recent: string[] = [];
    const sendAll = async (): Promise<void> => {
      for (const [phase, steps] of this.#plan(seed).entries()) {
        for (const session of sessions) await session.setAuth(phase === 1);
        for (const step of steps) {
          if (recent.push(step.label) > 3) recent.shift();
          await send(step);
        }
      }
      for (const session of sessions) await session.finish();
    };
    const exits = members.map(async (member) => {
      await member.exited;
      const lines = member.log.slice(-25).filter((line) => !/"level":"(info|warn)"/.test(line));
      throw new Error(`${member.options.command.join(" ")} exited:\n${lines.join("\n").slice(0, 2000)}`);
    });
    try {
      await Promise.race([sendAll(), ...exits]);
    } catch (error) {
      // A call usually fails before the exit of its member is noticed, and the exit says more.
      for (const member of members) member.signal("SIGTERM");
      await Promise.allSettled(exits);
      const fatal = members.flatMap(({ log }) => log.filter((line) => /"level":"(fatal|panic)"|^panic/.test(line)));
      const details = [(error as Error).message, ...fatal.map((line) => line.slice(0, 1000))].join("\n");
      throw new Error(`seed ${seed}, after\n  ${recent.join("\n  ")}\n${details}`, { cause: error });
    }
  }

  /** Returns the steps without authentication and those with it, each in random order and with a random transport. */
  #plan(seed: number): readonly Step[][] {
    const { pairs, stride, sizeLimitStride } = this.#options;
    const prng = new Prng(seed);
    let position = seed;
    const isSent = (label: string, everyNth: number): boolean => position++ % everyNth === 0 || alwaysSent.test(label);
    const phases: Omit<Step, "usesJson" | "serial">[][] = [[], []];
    for (const each of requestCases(prng, pairs))
      if (isSent(each.label, each.isAtSizeLimit ? sizeLimitStride : stride)) prng.pick(phases).push(each);
    for (const { label: claim, build: token } of tokenCases()) {
      for (const [name, plain] of Object.entries(tokenRequests)) {
        const method = methodOf(name);
        const label = `${method.path} ${claim}`;
        if (isSent(label, stride))
          phases[1]!.push({ method, label, build: () => fieldsOf(method.request, plain), token });
      }
    }
    let serial = 0;
    return phases.map((steps, phase) =>
      steps
        .map((step) => ({ step, order: prng.uint32() }))
        .toSorted((a, b) => a.order - b.order)
        .map(({ step }) => {
          const usesJson = hasJsonRoute(step.method) && !step.label.includes(encodedLabel) && prng.oneIn(2);
          const label = `${step.label} (${usesJson ? "JSON" : "gRPC"}${phase === 1 ? ", authenticated" : ""})`;
          return { ...step, label, usesJson, serial: serial++ };
        }),
    );
  }
}
