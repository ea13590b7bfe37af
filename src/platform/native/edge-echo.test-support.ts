/** A test program that runs an edge, prints its port, and echoes the request of every unary call. Thread: main. */
import { echo, EdgeHarness } from "./edge-harness.test-support.js";

const harness = new EdgeHarness(echo);
process.stdout.write(`${harness.port}\n`);
