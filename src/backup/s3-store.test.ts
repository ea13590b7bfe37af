import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { afterEach, beforeEach, describe, test } from "node:test";
import { readWhole, type BackupStore, type StoreOptions } from "./backup-store.js";
import { openBackupStore } from "./open-store.js";
import { Bucket, s3Error, type BucketResponse } from "./bucket.test-support.js";

let bucket: Bucket;

const open = (location = "s3://bucket/of (etcd)", options: Partial<StoreOptions> = {}): BackupStore =>
  openBackupStore(location, { ...options, environment: { ...bucket.variables, ...options.environment } });

async function* chunked(bytes: Buffer): AsyncGenerator<Uint8Array, void> {
  for (let at = 0; at < bytes.length; at += 700_001) yield bytes.subarray(at, at + 700_001);
}

const multipart = Buffer.alloc(9_000_000);
const names = ["a", "b", "c", "d", "e"];
const fill = (): void => names.forEach((name) => bucket.objects.set(`of (etcd)/${name}`, Buffer.from(name)));
const withoutToken = (response: BucketResponse): BucketResponse => ({
  body: String(response.body).replace(/<NextContinuationToken>.*<\/NextContinuationToken>/, ""),
});

describe("S3 store", () => {
  beforeEach(() => (bucket = new Bucket()).open());
  afterEach(() => bucket.close());

  test("stores files of any size in a bucket with Object Lock, and ignores other prefixes", async () => {
    const store = open();
    bucket.objects.set("of (etcd)2/other", Buffer.alloc(1));
    const files = new Map([0, 1, 8 << 20, 20_000_000].map((length, i) => [`series/${i}`, randomBytes(length)]));
    for (const [name, bytes] of files) await store.write(name, chunked(bytes));
    assert.deepEqual(await store.list(), [...files.keys()]);
    for (const [name, bytes] of files) assert.ok(bytes.equals(await readWhole(store, name)), name);
    for (const name of files.keys()) await store.remove(name);
    assert.deepEqual([...bucket.objects.keys()], ["of (etcd)2/other"]);
    assert.equal(bucket.uploads.size, 0);
  });

  test("retries when throttled, and resumes interrupted downloads", async () => {
    const store = open("s3://bucket");
    const bytes = randomBytes(1_000_000);
    bucket.busy = 1;
    await store.write("a", chunked(bytes));
    bucket.cut = 6;
    assert.ok(bytes.equals(await readWhole(store, "a")));
  });

  test("resumes a download from a store that ignores Range", async () => {
    const bytes = randomBytes(1_000_000);
    bucket.objects.set("a", bytes);
    bucket.intercept = () => ({ body: bytes, isCut: bucket.requests.length < 3 });
    assert.ok(bytes.equals(await readWhole(open("s3://bucket"), "a")));
  });

  test("does not splice two versions of an object", async () => {
    bucket.objects.set("a", randomBytes(1_000_000));
    bucket.cut = 1;
    const download = async (): Promise<void> => {
      for await (const _ of open("s3://bucket").read("a")) bucket.objects.set("a", Buffer.alloc(1_000_000));
    };
    await assert.rejects(download(), /412 PreconditionFailed/);
  });

  test("completes a truncated listing that has no continuation token", async () => {
    fill();
    bucket.intercept = (_, proceed) => withoutToken(proceed());
    assert.deepEqual(await open().list(), names);
  });

  test("ignores a continuation token on the last page", async () => {
    fill();
    const last = "<IsTruncated>false</IsTruncated>";
    bucket.intercept = (_, proceed) => ({
      body: String(proceed().body).replace(last, `${last}<NextContinuationToken>x</NextContinuationToken>`),
    });
    assert.deepEqual(await open().list(), names);
  });

  test("fails instead of returning an incomplete listing", async () => {
    const page = (content: string): string => `<ListBucketResult>${content}</ListBucketResult>`;
    const [truncated, key] = ["<IsTruncated>true</IsTruncated>", "<Contents><Key>of (etcd)/a</Key></Contents>"];
    const cases: readonly (readonly [string, RegExp])[] = [
      [page(truncated), /has no continuation token/],
      [page(truncated + key), /does not advance/],
      [page(`${truncated}<NextContinuationToken>same</NextContinuationToken>${key}`), /does not advance/],
      [page(key), /not an S3 listing/],
      ["<html><body>Please log in</body></html>", /not an S3 listing/],
      ["", /not an S3 listing/],
      [`<ListBucketResult><IsTruncated>false</IsTruncated>${key}<Contents><Ke`, /cannot list/],
      [`<ListBucketResult><IsTruncated>false</IsTruncated>${key}`, /cannot list/],
    ];
    for (const [body, error] of cases) {
      bucket.intercept = () => ({ body });
      await assert.rejects(open().list(), error, body);
    }
  });

  test("treats 404 on DELETE as success, and reports 403 and a missing bucket", async () => {
    bucket.intercept = () => s3Error(404, "NoSuchKey");
    await open().remove("a");
    bucket.intercept = () => ({ status: 404 });
    await open().remove("a");
    bucket.intercept = () => s3Error(403, "AccessDenied");
    await assert.rejects(open().remove("a"), /cannot delete s3:\/\/bucket\/of \(etcd\)\/a: 403 AccessDenied/);
    bucket.intercept = null;
    await assert.rejects(open("s3://absent").remove("a"), /404 NoSuchBucket/);
  });

  test("aborts only its own abandoned multipart uploads", async () => {
    const [now, old] = [new Date(), new Date(Date.now() - 25 * 3_600_000)];
    const kept = {
      "videos/a.mp4": old,
      "other/a.db": old,
      "ours/nested/a.db": old,
      "ours/notes.txt": old,
      "ours/b.db": now,
    };
    for (const [key, initiated] of Object.entries({ ...kept, "ours/a.db": old }))
      bucket.uploads.set(key, { key, initiated, parts: [] });
    await open("s3://bucket").write("ours/c.db", chunked(multipart));
    assert.deepEqual([...bucket.uploads.keys()], Object.keys(kept));
  });

  test("detects an error in a 200 response to CompleteMultipartUpload", async () => {
    bucket.intercept = ({ method, query }, proceed) =>
      method === "POST" && query.has("uploadId") ? s3Error(200, "InvalidPart") : proceed();
    await assert.rejects(open().write("a", chunked(multipart)), /InvalidPart/);
    assert.deepEqual([bucket.objects.size, bucket.uploads.size], [0, 0]);
  });

  test("follows a region redirect once, and then stays in that region", async () => {
    const malformed = s3Error(400, "AuthorizationHeaderMalformed", `<Region>${bucket.region}</Region>`);
    for (const redirect of [undefined, malformed]) {
      bucket.requests.length = 0;
      bucket.intercept = (_, proceed) => (bucket.requests.length === 1 ? (redirect ?? proceed()) : proceed());
      const store = open("s3://bucket", { environment: { AWS_REGION: "" } });
      await store.write("a", chunked(Buffer.from("a")));
      assert.deepEqual(await store.list(), ["a"]);
      const regions = bucket.requests.map(({ headers }) => headers.authorization!.split("/")[2]);
      assert.deepEqual(regions, ["us-east-1", bucket.region, bucket.region]);
    }
  });

  test("addresses a bucket with dots in its name by path", async () => {
    bucket.name = "backups.example.com";
    await open("s3://backups.example.com").write("a", chunked(Buffer.from("a")));
    assert.ok(bucket.objects.has("a"));
  });

  test("requests server-side encryption for objects and multipart uploads, but not for parts", async () => {
    const store = open("s3://bucket", { sseKmsKeyId: "alias/etcd" });
    await store.write("small", chunked(Buffer.from("a")));
    await store.write("large", chunked(multipart));
    await open("s3://bucket", { sse: "AES256" }).write("aes", chunked(Buffer.from("a")));
    const header = "x-amz-server-side-encryption";
    assert.deepEqual(
      bucket.requests
        .filter(({ headers }) => header in headers)
        .map(({ method, key, headers }) => [method, key, headers[header], headers[`${header}-aws-kms-key-id`]]),
      [
        ["PUT", "small", "aws:kms", "alias/etcd"],
        ["POST", "large", "aws:kms", "alias/etcd"],
        ["PUT", "aes", "AES256", undefined],
      ],
    );
  });

  test("names the cause of a failure, and leaves no partial upload", async () => {
    const openWith = (environment: Record<string, string>): BackupStore => open("s3://bucket", { environment });
    await assert.rejects(openWith({ AWS_SECRET_ACCESS_KEY: "other" }).list(), /403 SignatureDoesNotMatch: mock error/);
    await assert.rejects(openWith({ AWS_CA_BUNDLE: "/absent" }).list(), /cannot read AWS_CA_BUNDLE: ENOENT/);
    await assert.rejects(readWhole(open(), "absent"), {
      code: "ENOENT",
      message: /cannot read s3:.*absent: 404 NoSuchKey/,
    });
    assert.throws(() => openWith({ AWS_ACCESS_KEY_ID: "" }), /AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY/);
    assert.throws(() => openWith({ AWS_ENDPOINT_URL: "localhost:9000" }), /AWS_ENDPOINT_URL must be an http/);
    assert.throws(() => open("s3:///x"), /is not of the form s3:\/\/bucket\/prefix/);
    assert.throws(() => open("gs://bucket"), /neither a directory nor/);
    const failing = async function* (): AsyncGenerator<Uint8Array, void> {
      yield* chunked(multipart);
      throw new Error("lost leadership");
    };
    await assert.rejects(open().write("half", failing()), /lost leadership/);
    assert.deepEqual([bucket.objects.size, bucket.uploads.size], [0, 0]);
  });
});
