/** A process of its own with an edge that answers every unary call with its message; prints the port. Thread: main. */
import { echo, EdgeHarness } from "./edge-harness.test-support.js";

const harness = new EdgeHarness(echo);
process.stdout.write(`${harness.port}\n`);
