/** Port allocation for members under test. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { freePorts } from "../support/index.js";

test("concurrent callers receive different ports", async () => {
  const ports = await Promise.all(Array.from({ length: 20 }, () => freePorts(2)));
  assert.equal(new Set(ports.flat()).size, 40);
});
