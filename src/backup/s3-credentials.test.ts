/** AWS's credential providers, each against a mock on loopback. They run in a store process, with its own environment. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { closeSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { afterEach, beforeEach, test, type TestContext } from "node:test";
import { createTemporaryDir } from "../platform/base/temporary-dir.test-support.js";
import { Bucket, element, hermeticAws, secret } from "./bucket.test-support.js";
import { blockReader, exitOf, makeFifo } from "./hang.test-support.js";
import { IsolatedStore } from "./isolated-store.js";

let bucket: Bucket;
let directory: string;

beforeEach(async () => {
  directory = createTemporaryDir();
  await (bucket = new Bucket()).open();
});
afterEach(() => {
  bucket.close();
  rmSync(directory, { recursive: true });
});

function file(name: string, content: string): string {
  writeFileSync(join(directory, name), content);
  return join(directory, name);
}

function open(t: TestContext, variables: Readonly<Record<string, string>>): IsolatedStore {
  const environment = {
    ...hermeticAws,
    PATH: process.env["PATH"],
    HOME: directory,
    AWS_ENDPOINT_URL: bucket.url,
    ...variables,
  };
  const store = new IsolatedStore("s3://bucket", { environment });
  t.after(() => store.close());
  return store;
}

/** Serves temporary credentials, and returns its URL. `respond` receives the request's form and Authorization header. */
async function serve(
  t: TestContext,
  respond: (form: URLSearchParams, authorization: string) => string,
): Promise<string> {
  const server = createServer((request, response) => {
    void request.toArray().then((chunks: Buffer[]) => {
      const form = new URLSearchParams(Buffer.concat(chunks).toString());
      return response.end(respond(form, request.headers.authorization ?? ""));
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const inOneHour = (): string => new Date(Date.now() + 3_600_000).toISOString();

function stsResponse(form: URLSearchParams, accessKeyId: string, expiration: string): string {
  bucket.accessKeys.add(accessKeyId);
  const fields = { AccessKeyId: accessKeyId, SecretAccessKey: secret, SessionToken: "session", Expiration: expiration };
  const credentials = element("Credentials", ...Object.entries(fields).map(([name, value]) => element(name, value)));
  return element(`${form.get("Action")}Response`, element(`${form.get("Action")}Result`, credentials));
}

const profile = (name: string, accessKeyId: string): string =>
  `[${name}]\naws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secret}\n`;
const role = "arn:aws:iam::123456789012:role/backup";
const keysUsed = (): string[] => bucket.requests.map(({ accessKeyId }) => accessKeyId);

test("uses a profile's keys and region, and rereads keys that were rotated", async (t) => {
  const store = open(t, {
    AWS_PROFILE: "etcd",
    AWS_CONFIG_FILE: file("config", `[profile etcd]\nregion = ${bucket.region}\n`),
    AWS_SHARED_CREDENTIALS_FILE: file("credentials", profile("default", "OTHER") + profile("etcd", "AKID")),
  });
  await store.list();
  file("credentials", profile("etcd", "ROTATED"));
  bucket.accessKeys.clear();
  bucket.accessKeys.add("ROTATED");
  await assert.rejects(store.list(), /403 InvalidAccessKeyId/);
  await store.list();
  assert.deepEqual(keysUsed(), ["AKID", "ROTATED"]);
});

test("exchanges a web identity token, and refreshes the credentials with the current token", async (t) => {
  const tokens: string[] = [];
  const sts = await serve(t, (form) => {
    tokens.push(form.get("WebIdentityToken")!);
    // The credentials for the first token are about to expire.
    return tokens.at(-1) === "first"
      ? stsResponse(form, "FIRST", new Date(Date.now() + 1000).toISOString())
      : stsResponse(form, "SECOND", inOneHour());
  });
  const token = file("token", "first");
  const store = open(t, { AWS_ENDPOINT_URL_STS: sts, AWS_ROLE_ARN: role, AWS_WEB_IDENTITY_TOKEN_FILE: token });
  await store.list();
  assert.equal(bucket.requests.at(-1)!.headers["x-amz-security-token"], "session");
  file("token", "second");
  for (let i = 0; i < 10_000 && keysUsed().at(-1) === "FIRST"; i++) await store.list();
  assert.deepEqual([...new Set(keysUsed())], ["FIRST", "SECOND"]);
  assert.deepEqual([...new Set(tokens)], ["first", "second"]);
});

test("assumes the role of a profile, with source credentials from a credential process", async (t) => {
  const calls: string[] = [];
  const sts = await serve(t, (form, authorization) => {
    calls.push(`${form.get("RoleArn")} ${/Credential=(\w+)/.exec(authorization)?.[1]}`);
    return stsResponse(form, "ROLE", inOneHour());
  });
  const output = file("output", JSON.stringify({ Version: 1, AccessKeyId: "SOURCE", SecretAccessKey: secret }));
  const config = `[default]\nregion = ${bucket.region}\nrole_arn = ${role}\nsource_profile = source\n[profile source]\ncredential_process = cat ${output}\n`;
  const store = open(t, { AWS_ENDPOINT_URL_STS: sts, AWS_CONFIG_FILE: file("config", config) });
  await store.list();
  await store.list();
  assert.deepEqual([calls, keysUsed()], [[`${role} SOURCE`], ["ROLE", "ROLE"]]);
});

test("obtains a container's credentials", async (t) => {
  const url = await serve(t, () =>
    JSON.stringify({ AccessKeyId: "AKID", SecretAccessKey: secret, Token: "pod", Expiration: inOneHour() }),
  );
  await open(t, { AWS_CONTAINER_CREDENTIALS_FULL_URI: url }).list();
  assert.equal(bucket.requests.at(-1)!.headers["x-amz-security-token"], "pod");
});

test("reports missing credentials, and finds them once they exist", async (t) => {
  const store = open(t, { AWS_SHARED_CREDENTIALS_FILE: join(directory, "credentials") });
  await assert.rejects(store.list(), /cannot list s3:\/\/bucket\/: .*Could not load credentials/);
  file("credentials", profile("default", "AKID"));
  assert.deepEqual(await store.list(), []);
});

test("kills a hung credential process together with the store process", async (t) => {
  const [fifo, pidFile] = [join(directory, "fifo"), join(directory, "pid")];
  makeFifo(fifo);
  const helper = file("helper", `echo $$ > ${pidFile}; exec cat ${fifo}`);
  const store = open(t, { AWS_CONFIG_FILE: file("config", `[default]\ncredential_process = sh ${helper}\n`) });
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const failed = assert.rejects(store.list(), /did not respond within 300 s/);
  const fd = await blockReader(fifo);
  t.after(() => closeSync(fd));
  t.mock.timers.tick(300_000);
  await failed;
  await exitOf(Number(readFileSync(pidFile, "utf8")));
});
