/**
 * `npm run bench -- --page`: measures the results of docs/benchmarks.md, or the parts that --only or --all selects. It
 * prints them as Markdown, and saves them in bench/results/benchmarks.md.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { etcdVersion } from "../../../test/support/index.js";
import { resultsDir } from "../compare.js";
import { describeMachine, machineText } from "../machine.js";
import type { BenchOptions } from "../options.js";
import { markdown } from "../report.js";
import { overviewParts } from "./overview.js";
import { detailedParts, type Part } from "./parts.js";

const parts = [...overviewParts, ...detailedParts];

export function selectParts({ only, all }: BenchOptions): readonly Part[] {
  const named = (name: string): Part => {
    const part = parts.find((each) => each.name === name);
    if (part !== undefined) return part;
    throw new Error(`--only: unknown part ${name}; expected one of ${parts.map((each) => each.name).join(", ")}`);
  };
  if (only.length > 0) return only.map(named);
  return all ? parts : overviewParts;
}

/** Saves the results after each part, so that an interrupted invocation keeps them. Returns false if a part failed. */
export async function writePage(options: BenchOptions): Promise<boolean> {
  const selected = selectParts(options);
  const day = new Date().toISOString().slice(0, 10);
  let page = `Measured on ${day} with etcd ${etcdVersion}: ${machineText(describeMachine(options.folder))}.\n`;
  let isComplete = true;
  mkdirSync(resultsDir, { recursive: true });
  for (const part of selected) {
    try {
      const turns = options.hasExplicitTurns ? options.turns : Math.min(options.turns, part.runsMax);
      page += `\n${await measurePart(part, { ...options, all: false, turns })}\n`;
      writeFileSync(join(resultsDir, "benchmarks.md"), page);
    } catch (error) {
      console.error(`bench: ${part.name} failed:`, error);
      isComplete = false;
    }
  }
  console.log(page);
  return isComplete;
}

async function measurePart(part: Part, options: BenchOptions): Promise<string> {
  const startMs = performance.now();
  const { tables, noiseWarning } = await part.measure(options);
  if (tables.length === 0) throw new Error("nothing was measured");
  const runs = options.turns === 1 ? "1 run" : `${options.turns} runs`;
  const seconds = Math.round((performance.now() - startMs) / 1000);
  const warning = noiseWarning === null ? "" : ` The machine was busy: ${noiseWarning}.`;
  return [`## ${part.name}`, ...tables.map(markdown), `${runs} in ${seconds} s.${warning}`].join("\n\n");
}
