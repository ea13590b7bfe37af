/**
 * How Kubernetes stores its objects in etcd: the structure of its keys, and the metadata in its values. It needs no
 * schema, so every command can load it. The console decodes whole objects.
 *
 * Thread: any.
 *
 *   placeOf("pods/shop/web");                  // { resource: "pods", namespace: "shop", name: "web" }
 *   metadataOf(kv.value)?.isTerminating;
 */
export { isNamespaceName, namespacePath, placeOf } from "./keys.js";
export { isEncrypted, isTerminating, kubernetesMagic, metadataOf } from "./metadata.js";
export { Parts, wireFields, type WireField } from "./wire.js";
