/** Objects that Kubernetes' own libraries encoded, and a store that is made of them. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { bytes, type Client } from "../../../src/client/library/index.js";
import { packageRoot } from "../../support/index.js";

/** The output of kubernetes-objects/main.go. kubernetes.test.ts checks that the program still reproduces it. */
export const fixtureFile = join(packageRoot, "test", "fixtures", "kubernetes-objects.jsonl");

export function parseObjects(lines: string): { stored: Buffer; json: string }[] {
  return lines
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as { stored: string; json: string })
    .map(({ stored, json }) => ({ stored: Buffer.from(stored, "base64"), json }));
}

const stored = parseObjects(readFileSync(fixtureFile, "utf8")).map((object) => object.stored);

export const objects = {
  pod: stored[0]!,
  deployments: [stored[1]!, stored[2]!],
  /** Their passwords begin with "hunter2". */
  secrets: [stored[3]!, stored[4]!],
  event: stored[5]!,
  configMap: stored[6]!,
};

export const deploymentKey = "/registry/deployments/shop/checkout";
export const secretKey = "/registry/secrets/shop/database";

/** Writes `count` keys, in transactions of 100. */
export async function putMany(
  client: Client,
  count: number,
  entryOf: (serial: string, i: number) => readonly [key: string, value: Uint8Array],
): Promise<void> {
  const digits = Math.max(5, String(count - 1).length);
  for (let first = 0; first < count; first += 100) {
    const transaction = client.prefix("", bytes).atomic();
    for (let i = first; i < Math.min(count, first + 100); i++)
      transaction.put(...entryOf(String(i).padStart(digits, "0"), i));
    await transaction.commit();
  }
}

/** Replaces the serial number in an object's name. The length stays the same, so the encoding stays valid. */
export const numbered = (object: Buffer, serial: string): Buffer =>
  Buffer.from(object.toString("latin1").replaceAll("-00000", `-${serial}`), "latin1");

export async function seedKubernetes(client: Client): Promise<void> {
  const values = client.prefix("", bytes);
  const namespaces = ["shop", "shop", "shop", "payments", "monitoring", "kube-system"];
  const resources = [
    ["pods", 900, objects.pod],
    ["configmaps", 1200, objects.configMap],
    ["replicasets", 420, objects.deployments[0]!],
    ["deployments", 140, objects.deployments[0]!],
    ["events", 600, objects.event],
    ["secrets", 260, objects.secrets[0]!],
  ] as const;
  for (const [resource, count, object] of resources)
    await putMany(client, count, (serial, i) => [
      `/registry/${resource}/${namespaces[i % namespaces.length]}/checkout-${serial}`,
      numbered(object, serial),
    ]);
  for (const object of objects.deployments) await values.put(deploymentKey, object);
  for (const object of objects.secrets) await values.put(secretKey, object);
  const spec = { dnsNames: ["shop.example.com"], secretName: "shop-tls" };
  const certificate = { apiVersion: "cert-manager.io/v1", kind: "Certificate", metadata: { name: "shop" }, spec };
  await client.put("/registry/cert-manager.io/certificates/shop/shop", JSON.stringify(certificate));
  for (const host of ["10.0.0.11", "10.0.0.12"])
    await client.put(`/registry/masterleases/${host}`, host, { lease: (await client.leases.grant(3600)).id });
}
