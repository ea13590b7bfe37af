/** The keys that etcdctl revert works on: those under a prefix, narrowed by --namespace and --match. */
import type { KeyValue } from "../../../proto/index.js";
import { detached } from "../../bulk/index.js";
import { badArguments, bytesOf, textOf } from "../../cli/index.js";
import { namespacePath, placeOf } from "../../kubernetes/index.js";
import { keyRange } from "../range.js";
import type { Goal, RevertInvocation } from "./options.js";

/** The default of kube-apiserver's --etcd-prefix. */
export const kubernetesPrefix = "/registry/";

export class Selection {
  readonly prefix: string;
  readonly range: ReturnType<typeof keyRange>;
  /** The name of the Kubernetes namespace, or "". */
  readonly namespace: string;
  /** The key of the Namespace object, if there is a namespace. */
  readonly namespaceKey: Buffer;
  readonly #pattern: RegExp | null;
  /** Whether the Namespace object is selected in spite of --match, because its objects cannot return without it. */
  readonly #needsNamespace: boolean;

  constructor({ args: [prefix = kubernetesPrefix], flags }: RevertInvocation, goal: Goal) {
    this.namespace = flags.namespace;
    this.prefix = this.namespace === "" ? prefix : prefix.replace(/\/*$/, "/");
    this.range = keyRange(this.prefix, undefined, { prefix: true, "from-key": false });
    this.namespaceKey = bytesOf(this.prefix + namespacePath(this.namespace));
    this.#needsNamespace = goal === "namespace";
    try {
      this.#pattern = flags.match === "" ? null : new RegExp(flags.match, "s");
    } catch (error) {
      throw badArguments(`--match: ${(error as Error).message}`);
    }
  }

  /** Parses a key as that of a Kubernetes object. */
  placeOf(key: Uint8Array): ReturnType<typeof placeOf> {
    return placeOf(textOf(key).slice(this.prefix.length));
  }

  /** Yields the selected keys among those under the prefix, and returns what `keys` returns. */
  async *filter<T extends KeyValue, Result>(keys: AsyncGenerator<T, Result>): AsyncGenerator<T, Result, undefined> {
    if (this.namespace === "" && this.#pattern === null) return yield* keys;
    try {
      for (let step = await keys.next(); ; step = await keys.next()) {
        if (step.done === true) return step.value;
        if (this.#has(step.value.key)) yield detached(step.value);
      }
    } finally {
      // The value only ends a generator that the caller has abandoned.
      await keys.return(undefined as Result);
    }
  }

  #has(key: Uint8Array): boolean {
    const isNamespace = this.namespaceKey.equals(key);
    if (this.namespace !== "" && !isNamespace && this.placeOf(key)?.namespace !== this.namespace) return false;
    return (isNamespace && this.#needsNamespace) || (this.#pattern?.test(textOf(key)) ?? true);
  }
}
