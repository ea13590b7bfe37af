/**
 * Prints the benchmarks of the client library and the test server as Markdown tables.
 *
 *   npm run bench:client -- --turns 5
 */
import { parseArgs } from "node:util";
import { markdown } from "../load/report.js";
import { clientTables } from "./tables.js";

const { values } = parseArgs({ options: { turns: { type: "string", default: "5" } } });
const runCount = Number(values.turns);
if (!Number.isInteger(runCount) || runCount < 1) throw new Error("--turns must be a positive integer");
console.log((await clientTables(runCount)).map(markdown).join("\n\n"));
