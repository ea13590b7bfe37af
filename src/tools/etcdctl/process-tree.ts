/**
 * Finds and stops a program and every process that it has started. They stay in the caller's process group, so that
 * terminal prompts and Ctrl-C keep working. They are recognized by their ancestry and, since a parent can exit, by a
 * variable that they inherit.
 */
import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";

const pollMs = 10;

/** Returns the time on the system's monotonic clock, which all processes share. */
export const systemNowMs = (): number => Number(process.hrtime.bigint() / 1000n) / 1000;

/** Returns "" if the process has exited, or if the file belongs to another user. */
function readProcFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, "latin1");
  } catch {
    return "";
  }
}

interface RunningProcess {
  readonly pid: number;
  readonly parentPid: number;
  /** The PID and the start time. Unlike a PID, it is never reused. */
  readonly identity: string;
}

export function runningProcess(pid: number): RunningProcess | undefined {
  const stat = readProcFile(pid, "stat");
  // The fields after the name, from the third in proc(5).
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const isZombie = fields[0] === "Z" && fields[17] === "1";
  return stat === "" || isZombie ? undefined : { pid, parentPid: Number(fields[1]), identity: `${pid}@${fields[19]}` };
}

export class ProcessTree {
  readonly #variable: string;
  readonly #identities = new Set<string>();

  /** `variable` is the name of an environment variable that only the program is given. */
  constructor(variable: string) {
    this.#variable = variable;
  }

  /** Adds a process, which then belongs to the tree even if it clears its environment. */
  add(identity: string): void {
    this.#identities.add(identity);
  }

  /** Sends SIGTERM, and from `killAtMs()` on SIGKILL. Resolves when no process is left that this user may signal. */
  async stop(killAtMs: () => number): Promise<void> {
    if (systemNowMs() < killAtMs()) this.#signal("SIGTERM");
    while (this.#signal(systemNowMs() < killAtMs() ? 0 : "SIGKILL")) await delay(pollMs);
  }

  /** Returns whether any process has received the signal. */
  #signal(signal: NodeJS.Signals | 0): boolean {
    const send = (pid: number): boolean => {
      try {
        return process.kill(pid, signal);
      } catch {
        return false;
      }
    };
    return this.#find().filter(send).length > 0;
  }

  /** Returns the PIDs, with parents before their children, so that a script cannot go on to its next command. */
  #find(): number[] {
    const all = readdirSync("/proc").flatMap((name) => (/^\d+$/.test(name) && runningProcess(Number(name))) || []);
    const isKnown = ({ pid, identity }: RunningProcess): boolean =>
      this.#identities.has(identity) || readProcFile(pid, "environ").includes(`${this.#variable}=`);
    const known = new Map(all.filter(isKnown).map((one) => [one.pid, one]));
    const found = new Set([...known.values()].filter(({ parentPid }) => !known.has(parentPid)));
    for (const { pid, identity } of found) {
      this.add(identity);
      for (const child of all) if (child.parentPid === pid) found.add(child);
    }
    return Array.from(found, ({ pid }) => pid);
  }
}
