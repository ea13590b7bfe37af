/** Installs the programs and custom resource definitions that the chart's tests need. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { tmpdir } from "node:os";
import { promisify } from "node:util";
import { failInCi } from "../../support/etcd-cache.js";
import { condaPackage, kubernetesVersion, packageRoot, previousRelease } from "../../support/index.js";

const versions = { helm: "4.2.0", helm3: "3.19.0", client: kubernetesVersion, server: kubernetesVersion } as const;

export type Helm = "helm" | "helm3";

export const chart = join(packageRoot, "scripts", "deploy", "etcd-ts");

/** Returns the directory with the programs of a conda-forge package, or null if it cannot be installed. */
export async function kubernetesPrograms(part: keyof typeof versions): Promise<string | null> {
  const installed = await condaPackage(`kubernetes-${part === "helm3" ? "helm" : part}`, versions[part]);
  if (installed.kind === "ready") return installed.bin;
  failInCi(installed.reason);
  return null;
}

/** Extracts the previous release's chart below `directory`, and returns its path. */
export async function unpackPreviousChart(directory: string): Promise<string> {
  const script =
    'git archive --prefix=previous/ "$0" scripts/deploy scripts/monitoring | tar --extract --directory "$1"';
  await promisify(execFile)("sh", ["-c", script, previousRelease, directory], { cwd: packageRoot });
  return join(directory, "previous", "scripts", "deploy", "etcd-ts");
}

async function goModule(name: string): Promise<string> {
  const { stdout } = await promisify(execFile)("go", ["mod", "download", "-json", name], { cwd: tmpdir() });
  return (JSON.parse(stdout) as { Dir: string }).Dir;
}

/** Returns the files that define the custom resources in the chart, from their projects' Go modules. */
export async function customResourceDefinitions(): Promise<string[]> {
  const certManager = await goModule("github.com/cert-manager/cert-manager@v1.19.1");
  const operator = await goModule("github.com/prometheus-operator/prometheus-operator@v0.86.1");
  return [
    join(certManager, "deploy/crds/cert-manager.io_certificates.yaml"),
    join(operator, "example/prometheus-operator-crd/monitoring.coreos.com_servicemonitors.yaml"),
    join(operator, "example/prometheus-operator-crd/monitoring.coreos.com_prometheusrules.yaml"),
  ];
}
