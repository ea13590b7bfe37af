/** Tests etcdctl revert --namespace on scripted writes. kubernetes-namespace.test.ts runs it under Kubernetes. */
import assert from "node:assert/strict";
import { test } from "../../support/index.js";
import { deploymentKey, objects, secretKey } from "../console/kubernetes-store.js";
import { start } from "./revert-harness.js";

const terminating = { deletionTimestamp: "2026-12-20T08:17:35Z" };
const owned = { ownerReferences: [{ uid: "ReplicaSet" }] };

const valueOf = (kind: string, metadata: object = {}): string =>
  JSON.stringify({ apiVersion: "v1", kind, metadata: { uid: kind, ...metadata } });
const put = (path: string, kind: string, metadata?: object): string =>
  `put /registry/${path} ${valueOf(kind, metadata)}`;
const del = (path: string): string => `del /registry/${path}`;

/** Revisions 2 to 5, 6 to 8, and 9 and 10. */
const created = [
  put("namespaces/jobs", "Namespace"),
  put("pods/jobs/web", "Pod"),
  put("configmaps/jobs/settings", "ConfigMap"),
  put("configmaps/jobs/settings", "ConfigMap", { generation: 2 }),
];
const begun = [
  put("namespaces/jobs", "Namespace", terminating),
  put("pods/jobs/web", "Pod", terminating),
  del("configmaps/jobs/settings"),
];
const ended = [del("pods/jobs/web"), del("namespaces/jobs")];
const restored = [created[3]!, created[0]!, created[1]!].map((line) => line.slice(4).replace(" ", "=")).join(" ");

test("a namespace returns as it was before its deletion began, and nothing else does", async (t) => {
  const { ctl, fails, contents } = await start(t);
  const others = ["jobs/billing/jobs", "clusterroles/jobs", "example.com/jobs/global", "namespaces/jobs-2"];
  const lease = (await ctl("lease grant 3600")).split(" ")[1];
  await ctl(...created, ...others.map((path) => put(path, "Other")));
  await ctl(put("pods/jobs/finished", "Pod", terminating), put("pods/jobs/old", "Pod", owned), del("pods/jobs/old"));
  await ctl(`${put("events/jobs/pulled", "Event")} --lease=${lease}`);
  await ctl(...begun, ...[...others, "pods/jobs/finished", "events/jobs/pulled"].map(del), ...ended);
  await fails("revert /registry/ --list-deletions", 0, /\n {2}etcdctl revert \/registry\/ --namespace jobs\n/);
  await fails("revert --namespace=billing", 1, /found no deletion of the namespace billing under \/registry\//);
  assert.match(
    await fails("revert --namespace=jobs", 0, /began at revision 14\.\n.*lease.*: 1\n.*already being deleted: 1\n/),
    /^create +ConfigMap +settings\ncreate +Pod +web\ncreate +Namespace +jobs\nPreview/,
  );
  assert.match(
    await ctl("revert --namespace=jobs --match=pods -w json"),
    /"kind":"Pod".*\n.*"Namespace".*\n.*"created":2/,
  );
  await ctl("revert /registry --namespace=jobs --apply");
  assert.equal(await contents(), restored);
});

test("objects that were deleted before the namespace are listed with the command that brings them back", async (t) => {
  const { harness, ctl, fails, contents } = await start(t);
  const [secret, claim] = ["secrets/jobs/database", "persistentvolumeclaims/jobs/data"];
  await ctl(...created, `put /registry/${secret} k8s:enc:aescbc:v1:key:x`, put(claim, "Claim"));
  const before = await contents();
  await ctl(del(secret), put(claim, "Claim", terminating), ...begun, del(claim), ...ended, "snapshot save DIR/s.db");
  const listed = /:\n {2}revision 8: secrets database\n {2}revision 9: Claim data\n.*\n {2}etcdctl (.*)\n/;
  await fails("revert --namespace=jobs", 7, listed);
  await ctl("compact 15");
  const { code, stderr } = await harness.run([
    "revert",
    "--namespace=jobs",
    `--from=${harness.directory}/s.db`,
    "--apply",
  ]);
  assert.equal(code, 7);
  await ctl(`${listed.exec(stderr)![1]} --apply`);
  assert.equal(await contents(), before);
  await ctl("revert --namespace=jobs --from=DIR/s.db");
});

test("other reverts do not silently restore what Kubernetes would delete again", async (t) => {
  const { ctl, fails, contents } = await start(t);
  await ctl(...created, ...begun, ...ended);
  await fails("revert /registry/ --to-revision=7 --apply", 1, /delete again, such as \/registry\/namespaces\/jobs/);
  await fails("revert --namespace=jobs --deleted-since=8 --deleted-until=9 --apply", 1, /jobs does not exist/);
  assert.equal(await contents(), "");
  await ctl("revert /registry/ --to-revision=7 --apply --allow-terminating", "del /registry/ --prefix");
  await ctl("revert --namespace=jobs --apply");
  assert.equal(await contents(), restored);
  await ctl("del /registry/ --prefix", "revert /registry/ --deleted-since=8 --deleted-until=10 --apply");
  assert.equal(await contents(), restored);
});

test("a deletion that is still in progress is canceled only on request", async (t) => {
  const { ctl, fails, contents } = await start(t);
  await ctl(...created, ...begun);
  await fails("revert --namespace=jobs --apply", 1, /still terminating.*--cancel-deletion/);
  await fails(
    "revert /registry/pods/ --deleted-since=6",
    7,
    /Skipping "\/registry\/pods\/jobs\/web": it is still term/,
  );
  assert.match(await ctl("revert --namespace=jobs --cancel-deletion --apply"), /1 created, 2 changed/);
  assert.equal(await contents(), restored);
});

test("a source that misses the beginning of the deletion is rejected, or reported as too old", async (t) => {
  const { ctl, fails, contents } = await start(t);
  await ctl(...created, "snapshot save DIR/before.db", ...begun, "snapshot save DIR/during.db", "compact 6", ...ended);
  await fails("revert --namespace=jobs --apply", 1, /began before revision 7, which is compacted/);
  await fails("revert /registry/namespaces/ --deleted-since=7", 7, /its deletion began before the oldest revision/);
  assert.match(await ctl("revert --namespace=jobs --from=DIR/during.db"), / 3 to create/);
  await fails("revert --namespace=jobs --from=DIR/before.db --apply", 7, /are those of revision 5/);
  assert.equal(await contents(), restored);
});

test("the last of two deletions is undone, and one without a visible beginning is not guessed", async (t) => {
  const { ctl, fails, contents } = await start(t);
  await ctl(...created, ...begun, ...ended, created[0]!, begun[0]!, ended[1]!);
  assert.match(await fails("revert --namespace=jobs", 0, /also deleted before.*--deleted-until=6\./), / 1 to create/);
  await ctl("revert --namespace=jobs --deleted-until=6 --apply");
  assert.equal(await contents(), restored);
  await ctl("put /registry/namespaces/jobs k8s:enc:aescbc:v1:key:x", "del /registry/ --prefix");
  await fails("revert --namespace=jobs --apply", 1, /also deleted before.*=12\.\nError: cannot tell when the deletion/);
});

test("--diff decodes objects, and masks secrets", async (t) => {
  const { harness, ctl } = await start(t);
  await harness.run(["put", deploymentKey], objects.deployments[0]);
  await harness.run(["put", secretKey], objects.secrets[0]);
  await harness.run(["put", deploymentKey], objects.deployments[1]);
  const diff = await ctl(`del ${secretKey}`, "revert /registry/ --to-revision=3 --diff");
  assert.match(diff, /\n- +replicas: \d+\n\+ +replicas: \d+\n[^]*\n\+kind: Secret\n[^]*••••/);
  assert.doesNotMatch(diff, /hunter2|aHVudGVy/);
});
