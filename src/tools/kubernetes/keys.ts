/**
 * The structure of Kubernetes' keys. After kube-apiserver's --etcd-prefix, a key has one of these forms:
 *
 *   RESOURCE/[NAMESPACE/]NAME                    most built-in types
 *   services/{specs,endpoints}/NAMESPACE/NAME    Services and Endpoints
 *   GROUP/RESOURCE/[NAMESPACE/]NAME              custom resources, and a few built-in types
 *
 * A group always contains a dot, a resource never does, and no part contains a slash.
 */

interface Place {
  readonly resource: string;
  /** Undefined for a cluster-scoped object. */
  readonly namespace: string | undefined;
  readonly name: string;
}

/** Parses the part of a key after the prefix. Returns undefined if it has none of the forms. */
export function placeOf(path: string): Place | undefined {
  const parts = path.split("/");
  const resource = parts.splice(0, parts[0]!.includes(".") || parts[0] === "services" ? 2 : 1).join("/");
  const name = parts.pop();
  return name === undefined || parts.length > 1 ? undefined : { resource, namespace: parts[0], name };
}

/** Returns the part of a Namespace object's key after the prefix. */
export const namespacePath = (name: string): string => `namespaces/${name}`;

export const isNamespaceName = (name: string): boolean => /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/.test(name);
