/** Reads and changes the chart's objects, with the service account of the pod in which it runs. */
import { readFile } from "node:fs/promises";
import { send } from "./http.js";
import type { Pod } from "./plan.js";

const accountDirectory = "/var/run/secrets/kubernetes.io/serviceaccount";

type Address = Readonly<Record<"host" | "port", string>>;
type Strings = Readonly<Record<string, string>>;

interface Metadata {
  readonly name: string;
  readonly uid: string;
  readonly generation?: number;
  readonly deletionTimestamp?: string;
  readonly labels?: Strings;
  readonly annotations?: Strings;
}

interface StatefulSetObject {
  readonly metadata: Metadata;
  readonly spec: {
    readonly replicas: number;
    readonly ordinals?: { readonly start?: number };
    readonly selector: { readonly matchLabels: Strings };
  };
  readonly status: {
    readonly observedGeneration?: number;
    readonly updateRevision?: string;
    readonly availableReplicas?: number;
  };
}

interface PodObject {
  readonly metadata: Metadata;
  readonly status: {
    readonly containerStatuses?: readonly {
      readonly name: string;
      readonly started?: boolean;
      readonly state?: { readonly running?: object };
    }[];
  };
}

export interface StatefulSet {
  /** Names of the pods that should exist. */
  readonly wanted: readonly string[];
  /** "paused" while the StatefulSet is being deleted, or has been scaled by hand. */
  readonly mode: "normal" | "recovery" | "paused";
  /** Checksum of the chart's values. */
  readonly checksum: string | undefined;
  /** Revision of the pod template. Undefined until Kubernetes has processed the last change. */
  readonly revision: string | undefined;
  /** Whether all pods have been ready for `minReadySeconds`. */
  readonly isAvailable: boolean;
  readonly selector: string;
}

/** The object does not exist, or the pod has lost its access to it. Both happen when the release is uninstalled. */
export class InaccessibleError extends Error {}

export class KubernetesApi {
  readonly #name: string;
  readonly #address: Address;

  /** `name` is that of the StatefulSet. */
  constructor(name: string, address: Address) {
    this.#name = name;
    this.#address = address;
  }

  async statefulSet(): Promise<StatefulSet> {
    const { metadata, spec, status } = await this.#call<StatefulSetObject>("GET", `statefulsets/${this.#name}`);
    const members = metadata.annotations?.["etcd-ts/members"];
    const mode = members === "recovery" ? members : members === String(spec.replicas) ? "normal" : "paused";
    return {
      wanted: Array.from({ length: spec.replicas }, (_, i) => `${this.#name}-${(spec.ordinals?.start ?? 0) + i}`),
      mode: metadata.deletionTimestamp === undefined ? mode : "paused",
      checksum: metadata.annotations?.["etcd-ts/checksum"],
      revision: status.observedGeneration === metadata.generation ? status.updateRevision : undefined,
      isAvailable: status.availableReplicas === spec.replicas,
      selector: Object.entries(spec.selector.matchLabels)
        .map((pair) => pair.join("="))
        .join(),
    };
  }

  /** Returns the wanted pods that exist and are not terminating, by ascending ordinal. */
  async pods({ selector, revision, wanted }: StatefulSet): Promise<Pod[]> {
    const { items } = await this.#call<{ items: PodObject[] }>(
      "GET",
      `pods?labelSelector=${encodeURIComponent(selector)}`,
    );
    return wanted
      .flatMap((name) =>
        items.filter(({ metadata }) => metadata.name === name && metadata.deletionTimestamp === undefined),
      )
      .map(({ metadata, status }) => {
        const container = status.containerStatuses?.find(({ name }) => name === "etcd");
        return {
          name: metadata.name,
          uid: metadata.uid,
          isOutdated: metadata.labels?.["controller-revision-hash"] !== revision,
          isRunning: container?.state?.running !== undefined,
          hasStarted: container?.started === true,
        };
      });
  }

  /** Deletes a pod if the disruption budget allows it, which excludes a concurrent eviction by a node drain. */
  async evict({ name, uid }: Pod): Promise<void> {
    const eviction = { apiVersion: "policy/v1", kind: "Eviction", metadata: { name } };
    await this.#call("POST", `pods/${name}/eviction`, { ...eviction, deleteOptions: { preconditions: { uid } } });
  }

  async delete({ name, uid }: Pod): Promise<void> {
    await this.#call("DELETE", `pods/${name}`, { preconditions: { uid } });
  }

  /** Returns the value that members receive as --expected-history, or "" if none has been recorded. */
  async history(): Promise<string> {
    return (await this.#call<{ data?: Strings }>("GET", `configmaps/${this.#name}-state`)).data?.["history"] ?? "";
  }

  async recordHistory(history: string): Promise<void> {
    await this.#call("PATCH", `configmaps/${this.#name}-state`, { data: { history } });
  }

  async #call<T>(method: string, resource: string, request?: object): Promise<T> {
    // The kubelet rotates the token.
    const [token, ca, namespace] = await Promise.all(
      ["token", "ca.crt", "namespace"].map((file) => readFile(`${accountDirectory}/${file}`, "utf8")),
    );
    const group = resource.startsWith("statefulsets") ? "apis/apps" : "api";
    const path = `/${group}/v1/namespaces/${namespace}/${resource}`;
    const content = request === undefined ? "" : JSON.stringify(request);
    const headers = {
      authorization: `Bearer ${token}`,
      "user-agent": "etcd-ts-controller",
      "content-type": method === "PATCH" ? "application/merge-patch+json" : "application/json",
      "content-length": Buffer.byteLength(content),
    };
    let isInaccessible = false;
    try {
      const { status, body } = await send({ protocol: "https:", ...this.#address, method, path, headers, ca }, content);
      isInaccessible = [401, 403, 404].includes(status);
      // The API server has validated its objects, and describes a failure in `message`.
      const response = JSON.parse(body) as T & { message?: string };
      if (status >= 300) throw new Error(response.message);
      return response;
    } catch (error) {
      const message = `Kubernetes API: ${method} ${resource}: ${(error as Error).message}`;
      throw new (isInaccessible ? InaccessibleError : Error)(message, { cause: error });
    }
  }
}
