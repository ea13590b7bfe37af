/** Tests what the chart renders and what it rejects. With LONG=1, a kube-apiserver validates the manifests too. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { parse, parseAllDocuments } from "yaml";
import { loadConfig } from "../../../src/platform/config/index.js";
import { packageRoot, temporaryDir } from "../../support/index.js";
import { ControlPlane } from "./control-plane.js";
import { chart, kubernetesPrograms } from "./programs.js";

const bin = await kubernetesPrograms("helm");
const skip = bin === null && "installing Helm needs micromamba or conda";

interface Manifest {
  readonly kind: string;
  readonly data: Readonly<Record<string, string>>;
  readonly spec: {
    readonly template: { readonly spec: { readonly containers: readonly [{ readonly args: string[] }] } };
  };
}

async function helm(...args: string[]): Promise<string> {
  return (await promisify(execFile)(join(bin!, "helm"), args)).stdout;
}

const template = (values: string, from = chart): Promise<string> =>
  helm("template", "etcd", from, "--set=image.repository=example.com/etcd", `--set=${values}`);

async function render(values: string, from = chart): Promise<(kind: string) => Manifest | undefined> {
  const manifests = parseAllDocuments(await template(values, from)).map((each) => each.toJS() as Manifest | null);
  return (kind) => manifests.find((each) => each?.kind === kind) ?? undefined;
}

const monitoring =
  "monitoring.serviceMonitor.enabled=true,monitoring.alerts.enabled=true,monitoring.dashboard.enabled=true";
const variants = [
  "members=3",
  "members=1,autoMaintenance=false,autoCompactionRetention=1h,antiAffinity=preferred,allowBootstrap=false",
  `members=5,${monitoring},tls.client.enabled=true,tls.peer.enabled=true,tls.certManager.issuerRef.name=ca`,
  "tls.client.enabled=true,tls.client.secretName=a,tls.client.requireCertificate=false,auth.enabled=true,auth.secretName=b",
  "tls.peer.enabled=true,tls.peer.secretName=a,tls.peer.allowedCommonName=peer,recovery.enabled=true,recovery.member=2",
  "backup.to=s3://b/new,backup.envSecretName=a,backup.encryptionSecretName=b,recovery.enabled=true,recovery.restoreFrom=s3://b/old",
  "podLabels.a=b,podAnnotations.a=b,serviceAccountAnnotations.a=b,nodeSelector.a=b,tolerations[0].operator=Exists," +
    "image.pullSecrets[0].name=a,priorityClassName=a,persistence.storageClass=a,extraArgs={--log-level=warn}," +
    "extraEnv[0].name=A,extraEnv[0].value=b,extraVolumes[0].name=a,extraVolumes[0].emptyDir.medium=Memory," +
    "extraVolumeMounts[0].name=a,extraVolumeMounts[0].mountPath=/a",
];

test("the server accepts the flags that the chart renders", { skip }, async () => {
  for (const values of variants) {
    const [{ args }] = (await render(values))("StatefulSet")!.spec.template.spec.containers;
    const loaded = loadConfig(
      args.map((arg) => arg.replaceAll("$(POD_NAME)", "etcd-0")),
      {},
    );
    assert.ok(loaded.kind === "config" && loaded.config.waitForPeers, values);
    assert.equal(loaded.config.autoMaintenance, !values.includes("autoMaintenance=false"));
  }
});

test("only a cluster of several members has a disruption budget", { skip }, async () => {
  assert.equal((await render("members=1"))("PodDisruptionBudget"), undefined);
  assert.notEqual((await render("members=3"))("PodDisruptionBudget"), undefined);
});

test("a packaged chart has the project's dashboard, and its alerts for this cluster", { skip }, async (t) => {
  const dir = await temporaryDir();
  t.after(dir.remove);
  await helm("lint", "--strict", chart, "--set=image.repository=example.com/etcd");
  await helm("package", chart, "--destination", dir.path);
  const { version } = JSON.parse(readFileSync(join(packageRoot, "package.json"), "utf8")) as { version: string };
  const find = await render(monitoring, join(dir.path, `etcd-ts-${version}.tgz`));
  const source = (name: string): string => readFileSync(join(packageRoot, "scripts", "monitoring", name), "utf8");
  assert.equal(find("ConfigMap")!.data["etcd-ts.json"], source("dashboard.json"));
  const scoped = source("alerts.yml").replaceAll('job=~".*etcd.*"', 'job="etcd/default/etcd"');
  assert.doesNotMatch(scoped, /job=~/);
  assert.deepEqual(find("PrometheusRule")!.spec, parse(scoped));
  assert.match(JSON.stringify(find("ServiceMonitor")), /"replacement":"etcd\/default\/etcd"/);
});

test("invalid values are rejected with the reason", { skip }, async () => {
  for (const [values, reason] of [
    ["members=2", /members.*must be one of 1, 3, 5/],
    ["replicaCount=5", /'replicaCount' not allowed/],
    ["image.repository=", /set image.repository/],
    ["tls.peer.enabled=true", /needs tls.peer.secretName or tls.certManager.issuerRef/],
    ["tls.client.secretName=a", /no effect without tls.client.enabled/],
    ["auth.enabled=true", /auth.secretName/],
    ["auth.secretName=a", /auth.enabled/],
    ["backup.to=/var/backup", /backup\/to.*does not match/],
    ["backup.to=/backup/a", /backup.claimName/],
    ["monitoring.alerts.enabled=true", /needs monitoring.serviceMonitor.enabled/],
    ["extraArgs={--force-new-cluster}", /the chart manages the membership/],
    ["recovery.enabled=true,recovery.member=3", /less than members/],
    ["recovery.restoreFrom=s3://b/a", /no effect without recovery.enabled/],
    ["recovery.enabled=true,recovery.restoreFrom=s3://b/a,backup.to=s3://b/a", /new backup location/],
    [`fullnameOverride=${"a".repeat(53)}`, /longer than 52/],
  ] as const)
    await assert.rejects(template(values), reason);
});

const skipLong = skip || (process.env["LONG"] !== "1" && "needs LONG=1");

test(
  "a kube-apiserver accepts the manifests, and rejects a change of the membership",
  { skip: skipLong },
  async (t) => {
    const dir = await temporaryDir();
    const starting = ControlPlane.start(dir.path);
    t.after(() => starting.then((plane) => plane.stop()).then(dir.remove, dir.remove));
    const plane = await starting;
    const apply = async (values: string, flags = ""): Promise<string> => {
      writeFileSync(join(dir.path, "manifests.yaml"), await template(values));
      return plane.shell(`kubectl apply --validate=strict --warnings-as-errors --filename manifests.yaml ${flags}`);
    };
    for (const values of variants)
      assert.match(await apply(values, "--dry-run=server"), /statefulset.apps\/etcd created/);

    await apply("members=3");
    await apply("members=3,allowBootstrap=false,image.tag=3.7.5-200");
    for (const values of [
      "members=5",
      "members=1",
      "recovery.enabled=true",
      "tls.peer.enabled=true,tls.peer.secretName=a",
    ])
      await assert.rejects(apply(values), /updates to statefulset spec .* are forbidden/);
  },
);
