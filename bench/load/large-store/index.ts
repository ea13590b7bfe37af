/** `npm run bench -- --large-store`: measures stores of gigabytes during maintenance (docs/internals/benchmarking.md). */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { ourCommand } from "../../../test/support/index.js";
import { describeMachine, machineText } from "../machine.js";
import { formatNumber, markdown } from "../report.js";
import { findImplementations } from "../system-under-test.js";
import type { Readings } from "./analysis.js";
import { startControl } from "./control.js";
import { Generator } from "./generator.js";
import { readOptions, usage, type Options, type PartName } from "./options.js";
import { contentText, Store, type Content, type System } from "./store.js";
import { tablesOf, type Result } from "./tables.js";
import { Trial } from "./trial.js";

/** The default stores of the parts, in the order in which a run takes them. A defragmentation must come last. */
const defaults: readonly (Omit<Content, "sizeGB"> & { part: PartName; sizesGB: readonly number[] })[] = [
  { part: "memory-limit", sizesGB: [8], members: 1, values: "mixed" },
  { part: "restart", sizesGB: [8], members: 1, values: "mixed" },
  { part: "latency", sizesGB: [0.5, 8], members: 1, values: "mixed" },
  { part: "rate", sizesGB: [2], members: 3, values: "mixed" },
  { part: "compaction", sizesGB: [2], members: 1, values: "mixed" },
  { part: "pods", sizesGB: [1], members: 1, values: "pods" },
];
const fileSizeValueBytes = [100, 300, 1000, 2100, 4200, 10_000, 100_000, 1_000_000];
const fileSizeGB = 0.1;
const fileSizeKeysMax = 200_000;

/** Returns the stores that the selected parts need, smallest first, each with the parts that use it. */
function plan(options: Options): { content: Content; parts: PartName[] }[] {
  const stores = new Map<string, { content: Content; parts: PartName[] }>();
  for (const { part, sizesGB, members, values } of defaults.filter(({ part }) => options.parts.includes(part))) {
    for (const sizeGB of (options.sizesGB ?? sizesGB).slice(part === "latency" ? 0 : -1)) {
      const content = { sizeGB, members: options.members ?? members, values };
      const key = contentText(content);
      stores.set(key, { content, parts: [...(stores.get(key)?.parts ?? []), part] });
    }
  }
  return [...stores.values()].sort((a, b) => a.content.sizeGB - b.content.sizeGB);
}

async function findSystems({ systems, binary, baseline, memberFlags }: Options): Promise<System[]> {
  const etcd = systems.includes("etcd") ? (await findImplementations()).etcd.command : [];
  return systems.map((name) => {
    if (name === "etcd") return { name, format: "etcd", command: etcd, flags: [] };
    const path = name === "ours" ? binary : baseline;
    return { name, format: "ours", command: path === undefined ? ourCommand() : [resolve(path)], flags: memberFlags };
  });
}

const compressed = ({ command, flags }: System): System => ({
  name: "ours, compressed",
  format: "compressed",
  command,
  flags: [...flags, "--backend-compression"],
});

class LargeStoreBench {
  readonly results: Result[] = [];
  isComplete = true;
  readonly #options: Options;
  readonly #generator: Generator;
  readonly #dir: string;

  constructor(options: Options, generator: Generator, dir: string) {
    this.#options = options;
    this.#generator = generator;
    this.#dir = dir;
  }

  /** Runs the parts on one store of each system. The order of the systems alternates between runs. */
  async measureStores(content: Content, parts: readonly PartName[], systems: readonly System[]): Promise<void> {
    const stores: [System, Store][] = [];
    for (const system of systems) stores.push([system, await Store.open(this.#dir, system, content, this.#generator)]);
    for (let run = 1; run <= this.#options.turns; run++, stores.reverse()) {
      for (const [system, store] of stores) {
        for (const part of parts) {
          const result = { part, store: contentText(content), system: system.name, run };
          await this.#record(result, (label) =>
            this.#measure(result, new Trial(store, this.#generator, this.#options, label), content),
          );
        }
        // The next system must have as much free memory as this one had.
        if (stores.length > 1) store.evict();
      }
    }
    if (this.#options.storesDir === undefined) for (const [, store] of stores) store.remove();
  }

  async #measure({ part, system, run }: Omit<Result, "readings">, trial: Trial, { members }: Content) {
    const { turns, defragTurns, limitSystems } = this.#options;
    if (part === "restart") return await trial.restart();
    if (part === "rate") return await trial.highestRate();
    if (part === "compaction") return await trial.compaction();
    if (part !== "memory-limit")
      return await trial.latency({ defragments: part === "latency" && run > turns - defragTurns });
    if (!limitSystems.some((name) => name === system)) return null;
    const readings = await trial.limitedLatency(members);
    if (readings === null) console.error("skipped memory-limit: cannot create a control group with a memory limit");
    return readings;
  }

  async measureFileSizes(system: System): Promise<void> {
    const sizeMaxGB = this.#options.sizesGB?.at(-1) ?? fileSizeGB;
    const store = `up to ${sizeMaxGB} GB`;
    await this.#record({ part: "file-size", store, system: system.name, run: 1 }, async () => {
      const readings: Record<string, number> = {};
      for (const values of fileSizeValueBytes) {
        const sizeGB = Math.min(sizeMaxGB, (values * fileSizeKeysMax) / 1e9);
        const filled = await Store.open(this.#dir, system, { sizeGB, members: 1, values }, this.#generator);
        // etcd extends its file in advance, and the size that etcd-ts reports excludes the padding of large values.
        const reported = async (): Promise<number> => Number((await filled.call("Maintenance/Status"))["dbSize"]);
        const bytes = system.format === "etcd" ? await filled.run(reported) : filled.fileBytes;
        filled.remove();
        readings[`values of ${formatNumber(values, 0)} bytes: file bytes per value byte`] = bytes / (sizeGB * 1e9);
      }
      return readings;
    });
  }

  /** Prints and keeps a result. A failed measurement does not prevent the others. */
  async #record(about: Omit<Result, "readings">, measure: (label: string) => Promise<Readings | null>): Promise<void> {
    const label = `${about.part}, ${about.store}, ${about.system}, run ${about.run}`;
    try {
      const readings = await measure(label);
      if (readings === null) return;
      this.results.push({ ...about, readings });
      console.log(jsonOf({ ...about, readings }));
    } catch (error) {
      console.error(`bench: ${label} failed: ${(error as Error).message}`);
      this.isComplete = false;
    }
  }
}

const jsonOf = (value: unknown): string =>
  JSON.stringify(value, (_, each: unknown) => (typeof each === "number" ? Number(each.toFixed(3)) : each));

/** Returns whether all measurements succeeded. */
export async function benchLargeStore(args: readonly string[]): Promise<boolean> {
  const options = readOptions(args);
  if (options === undefined) {
    console.log(usage);
    return true;
  }
  const [systems, generator] = [await findSystems(options), await Generator.build()];
  const dir = options.storesDir ?? mkdtempSync(join(options.parentDir, "etcd-ts-large-store-"));
  mkdirSync(dir, { recursive: true });
  const machine = describeMachine(dir);
  const bench = new LargeStoreBench(options, generator, dir);
  const { slowFile, slowMs } = options;
  const control = slowFile === undefined ? null : startControl({ path: join(dir, "control"), slowFile, slowMs });
  try {
    for (const { content, parts } of plan(options)) {
      const variants = systems.filter(({ name }) => name === "ours" && content.values === "pods").map(compressed);
      await bench.measureStores(content, parts, [...systems, ...variants]);
    }
    if (options.parts.includes("file-size")) for (const system of systems) await bench.measureFileSizes(system);
  } finally {
    await control?.terminate();
    if (options.storesDir === undefined) rmSync(dir, { recursive: true, force: true });
    console.log(["", machineText(machine), ...tablesOf(bench.results).map(markdown), ""].join("\n\n"));
    console.log(jsonOf({ machine, options, results: bench.results }));
  }
  return bench.isComplete;
}
