// Run with `npx jest`. No transform or flag is needed.
const { UnavailableError } = require("etcd-ts/client");
const { startEtcd } = require("etcd-ts/testing");

let server;
beforeAll(async () => {
  server = await startEtcd({ seed: { greeting: "hello" }, tls: true, auth: true });
});
beforeEach(() => server.reset());
afterAll(() => server.close());

test("times out while the member is down", async () => {
  await server.kill();
  await expect(server.client.get("greeting", { timeoutMs: 100 })).rejects.toThrow(UnavailableError);
});

test("starts with a running member", async () => {
  expect(await server.client.get("greeting")).toMatchObject({ value: "hello" });
});
