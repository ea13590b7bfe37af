import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { newKeyValue } from "../../proto/index.js";
import { ownersFirst } from "./owners-first.js";

const object = (uid: string, kind: string, ...owners: string[]): [string, string] => [
  uid,
  JSON.stringify({ apiVersion: "v1", kind, metadata: { uid, ownerReferences: owners.map((one) => ({ uid: one })) } }),
];

test("owners precede their dependents, and a namespace follows everything that it does not own", async () => {
  const changes = [
    object("endpoint", "CiliumEndpoint", "pod"),
    object("namespace", "Namespace"),
    object("binding", "RoleBinding", "namespace"),
    object("pod", "Pod", "replicas"),
    ["secret", "k8s:enc:aescbc:v1:key:…"],
    object("replicas", "ReplicaSet", "deployment"),
    object("hen", "Widget", "egg"),
    object("egg", "Widget", "hen"),
    object("deployment", "Deployment"),
    ["plain", "{"],
  ].map(([key = "", value = ""]) => ({
    after: { ...newKeyValue(), key: Buffer.from(key), value: Buffer.from(value) },
  }));
  const order = [];
  for await (const { after } of ownersFirst(Readable.from(changes))) order.push(String(after!.key));
  assert.equal(order.join(" "), "deployment plain replicas pod endpoint secret namespace binding hen egg");
});
