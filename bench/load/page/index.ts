/**
 * `npm run bench -- --page`: measures the parts of docs/benchmarks.md, all or those named in --only, and writes each to
 * its region of that page. With --quick, a copy of the page in bench/results/ is written instead.
 */
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { etcdVersion, packageRoot } from "../../../test/support/index.js";
import { resultsDir } from "../compare.js";
import { describeMachine } from "../machine.js";
import type { BenchOptions } from "../options.js";
import { markdown } from "../report.js";
import { parts, type Part } from "./parts.js";
import { replaceRegion } from "./regions.js";

const docs = join(packageRoot, "docs");
const pageName = "benchmarks.md";

/** Returns the parts that --only names, in that order, or all parts. */
export function selectParts(only: readonly string[]): readonly Part[] {
  const named = (name: string): Part => {
    const part = parts.find((each) => each.name === name);
    if (part !== undefined) return part;
    throw new Error(`--only: unknown part ${name}; expected one of ${parts.map((each) => each.name).join(", ")}`);
  };
  return only.length === 0 ? parts : only.map(named);
}

/** Updates the page after each part, so that an interrupted invocation keeps its results. Returns false if a part failed. */
export async function writePage(options: BenchOptions): Promise<boolean> {
  const selected = selectParts(options.only);
  // Fail before measuring if a region is missing.
  for (const { name } of selected) replaceRegion(readFileSync(join(docs, pageName), "utf8"), name, "");
  const outputDir = options.quick ? resultsDir : docs;
  if (options.quick) {
    mkdirSync(resultsDir, { recursive: true });
    copyFileSync(join(docs, pageName), join(resultsDir, pageName));
  }
  let isComplete = true;
  for (const part of selected) {
    try {
      await writePart(part, { ...options, all: false, turns: Math.min(options.turns, part.runsMax) }, outputDir);
    } catch (error) {
      console.error(`bench: ${part.name} failed, and keeps its previous results:`, error);
      isComplete = false;
    }
  }
  return isComplete;
}

async function writePart(part: Part, options: BenchOptions, outputDir: string): Promise<void> {
  const startMs = performance.now();
  const { tables, noiseWarning } = await part.measure(options);
  if (tables.length === 0) throw new Error("nothing was measured");
  const blocks = tables.map(markdown);
  if (part.chart !== undefined) {
    const { plot, file, title } = part.chart;
    copyFileSync(join(resultsDir, `${plot}.svg`), join(outputDir, file));
    blocks.push(`![${title}](${file})`);
  }
  blocks.push(captionOf(part, options, noiseWarning));
  const path = join(outputDir, pageName);
  writeFileSync(path, replaceRegion(readFileSync(path, "utf8"), part.name, blocks.join("\n\n")));
  console.error(`bench: wrote ${part.name} to ${path} after ${Math.round((performance.now() - startMs) / 1000)} s`);
}

function captionOf({ comparesWithEtcd }: Part, { folder, turns }: BenchOptions, noiseWarning: string | null): string {
  const { cpu, cores, memoryGiB, kernel, node, fileSystem } = describeMachine(folder);
  const day = new Date().toISOString().slice(0, 10);
  const runs = `${turns === 1 ? "1 run" : `${turns} runs`} on ${day}${comparesWithEtcd ? ` against etcd ${etcdVersion}` : ""}`;
  const machine = `${cpu}, ${cores} cores, ${memoryGiB} GiB, Linux ${kernel}, Node ${node}, ${fileSystem}`;
  return `<sub>${runs}: ${machine}.${noiseWarning === null ? "" : ` The machine was busy: ${noiseWarning}.`}</sub>`;
}
