/** Command-line options of `npm run bench -- --large-store`. */
import { tmpdir } from "node:os";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { integerOf, numberOf, numbersOf } from "../options.js";

const partNames = ["memory-limit", "restart", "latency", "rate", "compaction", "pods", "file-size"] as const;
export type PartName = (typeof partNames)[number];
const systemNames = ["ours", "etcd", "baseline"] as const;
export type Options = NonNullable<ReturnType<typeof readOptions>>;

export const usage = `npm run bench -- --large-store [options]
  --only A,B           parts to run (default: all): ${partNames.join(", ")}
  --size GB,GB         total size of the values; latency uses every size, and the other parts the largest
                       (default: latency 0.5,8; memory-limit and restart 8; rate and compaction 2; pods 1; file-size 0.1)
  --members N          number of members (default 1; for rate 3)
  --systems A,B        servers to run: ours, etcd, baseline (default ours,etcd)
  --binary PATH        the dist/bin/etcd to run as "ours" (default: this build)
  --baseline PATH      the dist/bin/etcd to run as "baseline", on the same stores as "ours"
  --member-flags="…"   additional flags for etcd-ts members, separated by spaces
  --turns N            number of runs (default 3)
  --defrag-turns N     number of final runs of latency that end with a defragmentation (default 1; may be 0)
  --rate N             updates per second, and the first step of the part rate (default 1000)
  --seconds S          length of the measured window (default 30)
  --window-only        end a run with the window, although its compactions and snapshot may not have finished
  --warmup S           time under load before a measurement (default 5)
  --steps N            number of rates that the part rate tries (default 5)
  --step-seconds S     length of each step, and of the saturation before the part compaction compacts (default 10)
  --limit GIB          memory limit of each member in the part memory-limit (default 2)
  --limit-systems A,B  servers that run the part memory-limit (default ours,baseline)
  --stores PATH        keep the filled stores in this directory, and reuse those that it has
  --folder PATH        without --stores, the parent of the stores (default: the temporary directory)
  --slow-file PATH     append the times of the phases and of slow updates to this file, as JSON lines,
                       and the stalls of a control thread that only sleeps and syncs a small file
  --slow-ms MS         latency above which an update is slow (default 25)`;

function namesOf<Name extends string>(option: string, text: string, known: readonly Name[]): Name[] {
  return text.split(",").map((each) => {
    const name = known.find((candidate) => candidate === each);
    if (name === undefined) throw new Error(`--${option}: unknown name ${each}; expected one of ${known.join(", ")}`);
    return name;
  });
}

/** Parses the arguments. Returns undefined for --help. Throws if an argument is invalid. */
export function readOptions(args: readonly string[]) {
  const text = { type: "string" } as const;
  const { values } = parseArgs({
    args: [...args],
    options: {
      "large-store": { type: "boolean" },
      help: { type: "boolean" },
      only: text,
      size: text,
      members: text,
      systems: text,
      binary: text,
      baseline: text,
      "member-flags": text,
      turns: text,
      "defrag-turns": text,
      rate: text,
      seconds: text,
      "window-only": { type: "boolean" },
      warmup: text,
      steps: text,
      "step-seconds": text,
      limit: text,
      "limit-systems": text,
      stores: text,
      folder: text,
      "slow-file": text,
      "slow-ms": text,
    },
  });
  if (values.help === true) return undefined;
  const { baseline, "defrag-turns": defragTurns } = values;
  const systems = namesOf("systems", values.systems ?? (baseline ? "ours,baseline" : "ours,etcd"), systemNames);
  if (systems.includes("baseline") && baseline === undefined) throw new Error("--systems baseline requires --baseline");
  return {
    parts: namesOf("only", values.only ?? partNames.join(), partNames),
    sizesGB: values.size === undefined ? undefined : numbersOf("size", values.size).sort((a, b) => a - b),
    members: values.members === undefined ? undefined : integerOf("members", values.members, 1),
    systems,
    binary: values.binary,
    baseline,
    memberFlags: values["member-flags"]?.split(" ").filter((flag) => flag !== "") ?? [],
    turns: integerOf("turns", values.turns, 3),
    defragTurns: defragTurns === "0" ? 0 : integerOf("defrag-turns", defragTurns, 1),
    rate: numberOf("rate", values.rate, 1000),
    windowMs: 1000 * numberOf("seconds", values.seconds, 30),
    isWindowOnly: values["window-only"] === true,
    warmupMs: 1000 * numberOf("warmup", values.warmup, 5),
    steps: integerOf("steps", values.steps, 5),
    stepMs: 1000 * numberOf("step-seconds", values["step-seconds"], 10),
    limitGiB: numberOf("limit", values.limit, 2),
    limitSystems: namesOf("limit-systems", values["limit-systems"] ?? "ours,baseline", systemNames),
    storesDir: values.stores === undefined ? undefined : resolve(values.stores),
    parentDir: resolve(values.folder ?? tmpdir()),
    slowFile: values["slow-file"],
    slowMs: numberOf("slow-ms", values["slow-ms"], 25),
  };
}
