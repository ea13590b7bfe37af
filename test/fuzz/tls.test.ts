import { test } from "node:test";
import { chooseSeed } from "../support/index.js";
import { TlsFuzz } from "./tls-listeners.js";

const attacks = Number(process.env["FUZZ_ATTACKS"] ?? 1000);

test("random handshakes and frames neither crash a member nor block other clients", async (t) => {
  const seed = chooseSeed();
  t.diagnostic(`SEED=${seed}`);
  const fuzz = await TlsFuzz.start(seed);
  t.after(() => fuzz.stop());
  await fuzz.run(() => fuzz.attacks >= attacks);
});
