// Run with `npx vitest run`.
import { UnavailableError } from "etcd-ts/client";
import { startEtcd } from "etcd-ts/testing";
import { afterAll, beforeEach, expect, test } from "vitest";

const server = await startEtcd({ seed: { greeting: "hello" } });
beforeEach(() => server.reset());
afterAll(() => server.close());

test("times out during a partition", async () => {
  await server.partition();
  await expect(server.client.get("greeting", { timeoutMs: 100 })).rejects.toThrow(UnavailableError);
});

test("starts healed", async () => {
  expect(await server.client.get("greeting")).toMatchObject({ value: "hello" });
});
