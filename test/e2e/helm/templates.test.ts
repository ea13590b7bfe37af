/** Tests what the chart renders and what it rejects. With LONG=1, a kube-apiserver validates the manifests too. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { copyFileSync, rmSync, cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { parse, parseAllDocuments } from "yaml";
import { loadConfig } from "../../../src/platform/config/index.js";
import {
  Member,
  optionsWithFixedIds,
  ourBinDir,
  ourCommand,
  packageRoot,
  temporaryDir,
  temporaryDirOf,
  skipUnlessLong,
} from "../../support/index.js";
import { runProgram, type ProgramResult } from "../pair.js";
import { ControlPlane } from "./control-plane.js";
import { chart, kubernetesPrograms } from "./programs.js";

const bin = await kubernetesPrograms("helm");
const skip = bin === null && "installing Helm needs micromamba or conda";

interface Probe {
  readonly httpGet: unknown;
}

interface Container {
  readonly command: string[];
  readonly args: string[];
  readonly startupProbe: Probe;
  readonly livenessProbe: Probe;
}

interface Manifest {
  readonly kind: string;
  readonly metadata: { readonly name: string };
  readonly data: Readonly<Record<string, string>>;
  readonly spec: {
    readonly template: { readonly spec: Readonly<Record<"containers" | "initContainers", readonly [Container]>> };
  };
}

async function helm(...args: string[]): Promise<string> {
  return (await promisify(execFile)(join(bin!, "helm"), args)).stdout;
}

const template = (values: string, from = chart): Promise<string> =>
  helm("template", "etcd", from, "--set=image.repository=example.com/etcd", `--set=${values}`);

async function render(values: string, from = chart): Promise<(kind: string, name?: string) => Manifest | undefined> {
  const manifests = parseAllDocuments(await template(values, from)).map((each) => each.toJS() as Manifest | null);
  return (kind, name = "etcd") =>
    manifests.find((each) => each?.kind === kind && each.metadata.name === name) ?? undefined;
}

const monitoring =
  "monitoring.serviceMonitor.enabled=true,monitoring.alerts.enabled=true,monitoring.dashboard.enabled=true";
const variants = [
  "members=3",
  "networkPolicy.enabled=true,extraVolumes[0].name=tmp,extraVolumes[0].emptyDir.medium=Memory,extraVolumeMounts[0].name=tmp,extraVolumeMounts[0].mountPath=/tmp",
  "image.repository=example.com:5000/etcd,resources.requests.memory=256Mi,resources.limits.memory=0.25Gi,podLabels=null",
  "members=1,autoMaintenance=false,autoCompactionRetention=1h,antiAffinity=preferred,allowBootstrap=false",
  `members=5,${monitoring},tls.client.enabled=true,tls.peer.enabled=true,tls.certManager.issuerRef.name=ca`,
  "tls.client.enabled=true,tls.client.secretName=a,tls.client.requireCertificate=false,auth.enabled=true,auth.secretName=b",
  "tls.peer.enabled=true,tls.peer.secretName=a,tls.peer.allowedCommonName=peer,recovery.enabled=true,recovery.member=2",
  "backup.to=s3://b/a,backup.envSecretName=a,backup.encryptionSecretName=b,recovery.enabled=true,recovery.restoreFrom=s3://b/a,recovery.restoreFlags=--to-revision=5",
  "podLabels.a=b,podAnnotations.a=b,serviceAccountAnnotations.a=b,nodeSelector.a=b,tolerations[0].operator=Exists," +
    "image.pullSecrets[0].name=a,priorityClassName=a,persistence.storageClass=a,extraArgs={--log-level=warn}," +
    "extraEnv[0].name=A,extraEnv[0].value=b,extraVolumes[0].name=a,extraVolumes[0].emptyDir.medium=Memory," +
    "extraVolumeMounts[0].name=a,extraVolumeMounts[0].mountPath=/a",
];

test("the probes do not restart a member that has closed its client port", { skip }, async () => {
  const [{ startupProbe, livenessProbe }] = (await render("members=3"))("StatefulSet")!.spec.template.spec.containers;
  for (const { httpGet } of [startupProbe, livenessProbe])
    assert.deepEqual(httpGet, { path: "/livez", port: "metrics" });
});

test("the server accepts the flags that the chart renders", { skip }, async () => {
  for (const values of variants) {
    const [{ args }] = (await render(values))("StatefulSet")!.spec.template.spec.containers;
    const loaded = loadConfig(
      args.map((arg) => arg.replaceAll("$(POD_NAME)", "etcd-0")),
      {},
    );
    assert.ok(loaded.kind === "config" && loaded.config.waitForPeers && loaded.config.checkMembership, values);
    assert.equal(loaded.config.autoMaintenance, !values.includes("autoMaintenance=false"));
  }
});

test("only a cluster of several members has a disruption budget", { skip }, async () => {
  assert.equal((await render("members=1"))("PodDisruptionBudget"), undefined);
  assert.notEqual((await render("members=3"))("PodDisruptionBudget"), undefined);
});

test("the release's chart has the project's dashboard, and its alerts for this cluster", { skip }, async (t) => {
  const dir = temporaryDirOf(t);
  await helm("lint", "--strict", chart, "--set=image.repository=example.com/etcd");
  const release = join(packageRoot, "dist", "scripts", "release", "main.js");
  await promisify(execFile)(process.execPath, [release, "--only=chart", "--output", dir]);
  const { version } = JSON.parse(readFileSync(join(packageRoot, "package.json"), "utf8")) as { version: string };
  const find = await render(monitoring, join(dir, `etcd-ts-chart-${version}.tgz`));
  const source = (name: string): string => readFileSync(join(packageRoot, "scripts", "monitoring", name), "utf8");
  assert.equal(find("ConfigMap", "etcd-dashboard")!.data["etcd-ts.json"], source("dashboard.json"));
  const scoped = source("alerts.yml").replaceAll('job=~".*etcd.*"', 'job="etcd/default/etcd"');
  assert.doesNotMatch(scoped, /job=~/);
  assert.deepEqual(find("PrometheusRule")!.spec, parse(scoped));
  assert.match(JSON.stringify(find("ServiceMonitor")), /"replacement":"etcd\/default\/etcd"/);
});

test("a copy works as a subchart under two aliases, with global values, in Helm 3 and 4", { skip }, async (t) => {
  const dir = temporaryDirOf(t);
  cpSync(chart, join(dir, "charts", "etcd-ts"), { recursive: true, verbatimSymlinks: true });
  const dependencies = ["locks", "Config"].map((alias) => ({ name: "etcd-ts", version: "*", alias }));
  writeFileSync(
    join(dir, "Chart.yaml"),
    JSON.stringify({ apiVersion: "v2", name: "app", version: "1.0.0", dependencies }),
  );
  const values = {
    global: { imageRegistry: "mirror.example", imagePullSecrets: ["a", { name: "b" }], storageClass: "fast" },
    locks: { image: { repository: "example.com:5000/team/etcd" }, monitoring: { dashboard: { enabled: true } } },
    Config: { image: { repository: "team/etcd" }, persistence: { storageClass: "own" } },
  };
  writeFileSync(join(dir, "values.yaml"), JSON.stringify(values));
  mkdirSync(join(dir, "templates"));
  writeFileSync(join(dir, "templates", "_helpers.tpl"), '{{ define "etcd.name" }}parent{{ end }}');
  for (const programs of [bin, await kubernetesPrograms("helm3")]) {
    const args = ["template", "app", dir];
    assert.match(
      (await runProgram(join(programs!, "helm"), args)).stderr,
      /both name their cluster app-etcd: set full/,
    );
    const { stdout } = await promisify(execFile)(join(programs!, "helm"), [
      ...args,
      "--set=Config.fullnameOverride=app-config",
    ]);
    const objects = parseAllDocuments(stdout).flatMap((each) => (each.toJS() as Manifest | null) ?? []);
    const byName = new Map(objects.map((each) => [`${each.kind}/${each.metadata.name}`, JSON.stringify(each)]));
    assert.equal(byName.size, objects.length);
    // Earlier charts gave an aliased cluster this name, and its volumes still have it.
    assert.match(byName.get("StatefulSet/app-etcd")!, /"storageClassName":"fast"/);
    assert.match(byName.get("StatefulSet/app-config")!, /"storageClassName":"own"/);
    for (const name of ["StatefulSet/app-etcd", "Deployment/app-config-controller"])
      assert.match(byName.get(name)!, /"imagePullSecrets":\[{"name":"a"},{"name":"b"}\].*"mirror.example\/team\/etcd:/);
  }
});

test("the immutable claim template does not depend on members", { skip }, async () => {
  assert.match(await template("members=5"), /membership: "3 members at/);
  assert.match(await template("legacyMembers=5"), /membership: "3 members at/, "a value of the previous chart");
});

test("the NetworkPolicy admits only members to the peer port", { skip }, async () => {
  const pods = (name: string) => ({
    podSelector: { matchLabels: { "app.kubernetes.io/name": name, "app.kubernetes.io/instance": "etcd" } },
  });
  const [members, controller] = [pods("etcd-ts"), pods("etcd-ts-controller")];
  const find = await render("networkPolicy.enabled=true,networkPolicy.clients[0].ipBlock.cidr=10.0.0.0/8");
  assert.deepEqual(find("NetworkPolicy")!.spec, {
    ...members,
    policyTypes: ["Ingress"],
    ingress: [
      { ports: [{ port: 2379 }], from: [members, controller, { ipBlock: { cidr: "10.0.0.0/8" } }] },
      { ports: [{ port: 2380 }], from: [members] },
      { ports: [{ port: 2381 }], from: [members, controller, { namespaceSelector: {} }] },
    ],
  });
});

test("the notes list only what remains to be decided", { skip }, async () => {
  const notes = async (values: string): Promise<string> =>
    (await helm("install", "etcd", chart, "--dry-run=client", `--set=image.repository=a,${values}`)).split(
      "NOTES:",
    )[1]!;
  assert.match(await notes("members=3"), /autoCompactionRetention.*no backups.*change the data.*peer port/s);
  assert.doesNotMatch(
    await notes("autoCompactionRetention=1h,backup.to=s3://b/a,networkPolicy.enabled=true"),
    /\bset /i,
  );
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
    ["recovery.enabled=true,recovery.restoreFlags=--history=a", /no effect without recovery.restoreFrom/],
    ["extraArgs={--config-file=a}", /must not contain --config-file/],
    ["extraArgs={--wal-dir,a}", /must not contain --wal-dir/],
    ["extraEnv[0].name=ETCD_FORCE_NEW_CLUSTER", /must not contain ETCD_FORCE_NEW_CLUSTER/],
    ["extraEnv[0].name=ETCD_CONFIG_FILE", /must not contain ETCD_CONFIG_FILE/],
    ["tls.client.requireCertificate=null", /missing property 'requireCertificate'/],
    [
      "members=null,allowBootstrap=null,antiAffinity=null",
      /missing properties 'members', 'allowBootstrap', 'antiAffinity'/,
    ],
    ["resources.limit.memory=1Gi", /'limit' not allowed/],
    ["resources.limits.memory=256M", /at least 256Mi/],
    ["resources.limits.memory=256Mi,backup.to=s3://b/a", /384Mi with backups/],
    ["persistence.size=8GB", /persistence\/size.*does not match/],
    ["image.repository=example.com/etcd:1", /set image.tag/],
    ["tls.certManager.issuerRef.name=ca", /issuerRef has no effect/],
    ["recovery.enabled=true,recovery.restoreFrom=/backup/a", /is on no volume/],
    [`fullnameOverride=${"a".repeat(53)}`, /longer than 52/],
  ] as const)
    await assert.rejects(template(values), reason);
});

test("a name that YAML would read as a boolean is quoted", { skip }, async () => {
  const tls = "tls.client.enabled=true,tls.peer.enabled=true,tls.certManager.issuerRef.name=ca";
  assert.doesNotMatch(await template(`fullnameOverride=no,${monitoring},${tls}`), /[:-] no$/m);
});

test("the init container skips only the restore that it has completed", { skip }, async (t) => {
  const dir = temporaryDirOf(t);
  const member = await Member.start(await optionsWithFixedIds(ourCommand(), join(dir, "source"), []));
  const save = [`--endpoints=127.0.0.1:${member.port}`, "snapshot", "save", join(dir, "a.db")];
  await runProgram(join(ourBinDir, "etcdctl"), save);
  await member.kill();
  const restore = async (file: string): Promise<ProgramResult> => {
    const find = await render(`recovery.enabled=true,recovery.restoreFrom=/var/lib/etcd/${file}`);
    const [{ command, args }] = find("StatefulSet")!.spec.template.spec.initContainers;
    const [program, ...rest] = [...command, ...args].map((word) =>
      word.replaceAll("$(POD_NAME)", "etcd-0").replaceAll("/var/lib/etcd", dir).replace("/usr/local/bin", ourBinDir),
    );
    return runProgram(program!, rest);
  };
  assert.notEqual((await restore("b.db")).code, 0);
  copyFileSync(join(dir, "a.db"), join(dir, "b.db"));
  assert.match((await restore("b.db")).stderr, /restored snapshot/);
  const repeated = await restore("b.db");
  assert.deepEqual([repeated.code, repeated.stdout.split(":")[0]], [0, "already restored"]);
  const unrelated = await restore("a.db");
  assert.notEqual(unrelated.code, 0);
  assert.match(unrelated.stderr, /not empty/);

  const revision = async (): Promise<number> => {
    const { stdout } = await runProgram(join(ourBinDir, "etcdutl"), [
      "snapshot",
      "status",
      join(dir, "data/member/snap/db"),
      "-w=json",
    ]);
    return (JSON.parse(stdout) as { revision: number }).revision;
  };
  const first = await revision();
  rmSync(join(dir, "data"), { recursive: true });
  await restore("b.db");
  assert.ok((await revision()) > first + 1000, "a second recovery moves past the revisions of the first");
});

const skipLong = skip || skipUnlessLong;

test("a kube-apiserver accepts the manifests, and rejects a change of the peer URLs", { skip: skipLong }, async (t) => {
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
  await apply("members=5,allowBootstrap=false,image.tag=3.7.5-200");
  for (const values of ["recovery.enabled=true", "tls.peer.enabled=true,tls.peer.secretName=a"])
    await assert.rejects(apply(values), /updates to statefulset spec .* are forbidden/);
});

test("an upgrade ends a recovery only after the other members' claims are deleted", { skip: skipLong }, async (t) => {
  const dir = await temporaryDir();
  const starting = ControlPlane.start(dir.path);
  t.after(() => starting.then((plane) => plane.stop()).then(dir.remove, dir.remove));
  const plane = await starting;
  const upgrade = (values: string): Promise<string> =>
    plane.shell(`helm upgrade --install etcd ${chart} --set image.repository=example.com/etcd,${values}`);
  const recovery = "recovery.enabled=true,recovery.member=1,recovery.restoreFrom=s3://b/a";
  await upgrade(recovery);
  await upgrade(recovery);
  assert.match(await plane.shell("helm get manifest etcd"), /at release revision 1"/);

  const spec = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } };
  await plane.api.call("POST", "namespaces/default/persistentvolumeclaims", {
    metadata: { name: "data-etcd-2" },
    spec,
  });
  await plane.shell("kubectl wait pvc data-etcd-1 --for=create --timeout=5m && kubectl delete statefulset etcd");
  await assert.rejects(upgrade("members=3"), /delete the claims data-etcd-2\. /);
  await plane.shell("kubectl delete pvc data-etcd-2");
  await upgrade("members=3");
  await plane.shell("kubectl wait pvc data-etcd-2 --for=create --timeout=5m");
  await upgrade("members=3");
});
