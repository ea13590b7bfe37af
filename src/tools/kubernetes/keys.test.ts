import assert from "node:assert/strict";
import { test } from "node:test";
import { placeOf } from "./keys.js";

test("a key's namespace follows from its structure, whatever the names are", () => {
  const namespaces = {
    "pods/shop/web": "shop",
    "jobs/billing/jobs": "billing",
    "services/specs/shop/web": "shop",
    "services/endpoints/specs/web": "specs",
    "example.com/widgets/shop/a.b": "shop",
    "namespaces/shop": undefined,
    "clusterroles/shop": undefined,
    "example.com/shop/cluster-scoped": undefined,
    "apiregistration.k8s.io/apiservices/v1.apps": undefined,
    "other-cluster/pods/shop/web": undefined,
    health: undefined,
  };
  for (const [path, namespace] of Object.entries(namespaces)) assert.equal(placeOf(path)?.namespace, namespace, path);
});
