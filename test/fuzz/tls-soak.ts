/** `npm run fuzz`: fuzzes a member's TLS listeners for MINUTES minutes (default 10). SEED=<n> repeats a run. */
import { newSeed } from "../support/index.js";
import { TlsFuzz } from "./tls-listeners.js";

const seed = newSeed();
const minutes = Number(process.env["MINUTES"] ?? 10);
const endMs = performance.now() + minutes * 60_000;
process.stdout.write(`SEED=${seed}, ${minutes} minutes\n`);
const fuzz = await TlsFuzz.start(seed);
try {
  await fuzz.run(() => performance.now() >= endMs);
  process.stdout.write(`${fuzz.attacks} attacks: no crash, leak or stall\n`);
} finally {
  await fuzz.stop();
}
