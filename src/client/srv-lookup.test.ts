import assert from "node:assert/strict";
import { test } from "node:test";
import { searchNames } from "./srv-lookup.js";

const name = "_etcd-server._tcp.etcd";

test("completes a name with fewer dots than ndots first, as in a Kubernetes pod", () => {
  const conf = "# generated\r\nsearch ns.svc.local\tsvc.local\r\nnameserver 10.0.0.10\r\noptions timeout:1 ndots:5\r\n";
  assert.deepEqual(searchNames(name, conf), [`${name}.ns.svc.local`, `${name}.svc.local`, name]);
});

test("tries any other name as it is first, and never completes a rooted one", () => {
  assert.deepEqual(searchNames(name, "search old\ndomain corp"), [name, `${name}.corp`]);
  assert.deepEqual(searchNames(`${name}.`, "search corp\noptions ndots:5"), [`${name}.`]);
  assert.deepEqual(searchNames(name, "search .\n;search other"), [name]);
});
