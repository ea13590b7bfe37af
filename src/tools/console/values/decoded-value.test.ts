/** Formats that need no cluster. test/e2e/console compares the built-in Kubernetes types with their Go encoders. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DecodedValue } from "./decoded-value.js";

const decode = (value: string | Buffer, key = "k", separator = "/"): DecodedValue =>
  new DecodedValue({ key, value: Buffer.from(value) }, separator, false);

/** Encodes a length-delimited field of less than 128 bytes. */
function field(number: number, ...parts: (string | Buffer)[]): Buffer {
  const body = Buffer.concat(parts.map((part) => Buffer.from(part)));
  return Buffer.concat([Buffer.of((number << 3) | 2, body.length), body]);
}

function stored(apiVersion: string, kind: string, ...fields: Buffer[]): Buffer {
  return Buffer.concat([Buffer.from("k8s\0"), field(1, field(1, apiVersion), field(2, kind)), field(2, ...fields)]);
}

test("numbers keep their digits in JSON and YAML", () => {
  const value = decode('{"id":12345678901234567890,"ratio":1.50,"text":"1e5","__proto__":1}');
  assert.equal(
    value.render("json"),
    '{\n  "id": 12345678901234567890,\n  "ratio": 1.50,\n  "text": "1e5",\n  "__proto__": 1\n}\n',
  );
  assert.equal(value.render("yaml"), 'id: 12345678901234567890\nratio: 1.50\ntext: "1e5"\n__proto__: 1\n');
});

test("a custom resource is named by its kind", () => {
  const { format, views } = decode('{"apiVersion":"example.com/v1","kind":"Widget"}');
  assert.deepEqual([format, views[0]], ["example.com/v1 Widget", "yaml"]);
});

test("a value that is encrypted at rest names its provider and key", () => {
  const { format, note, views } = decode("k8s:enc:aescbc:v1:key1:\x01\x02", "/registry/secrets/a/b");
  assert.deepEqual([format, views], ["Encrypted at rest", ["hex"]]);
  assert.match(note!, /aescbc:v1 and the key "key1"/);
});

test("unknown types and fields are shown by number", () => {
  const widget = decode(stored("example.com/v1", "Widget", field(1, field(1, "name")), Buffer.of(0x10, 7)));
  assert.deepEqual(JSON.parse(widget.render("json")), {
    apiVersion: "example.com/v1",
    kind: "Widget",
    "#1": { "#1": "name" },
    "#2": 7,
  });
  assert.match(decode(stored("v1", "ConfigMap", field(15, "new"))).render("yaml"), /"#15": new/);
  assert.doesNotMatch(decode(stored("v1", "Secret", field(15, "hunter2"))).render("yaml"), /hunter2/);
});

test("Secrets in lists and in any YAML style are masked", () => {
  const list = stored("v1", "SecretList", field(2, field(2, field(1, "p"), field(2, "HUNTER"))));
  for (const bytes of [
    "kind: List\nitems:\n- kind: Secret\n  apiVersion: v1\n  data:\n    p: HUNTER\n",
    "kind: SecretList\nitems:\n- data:\n    p: HUNTER\n",
    "{apiVersion: v1, kind: Secret, data: {p: HUNTER}}",
    "  'kind' :\n    !!str Secret\n  data: {p: HUNTER}",
    '{"kind":"SecretList","apiVersion":"v1","items":[{"data":{"p":"HUNTER"}}]}',
    '{"manifest":"{kind: Secret, data: {p: HUNTER}}"}',
    list,
    list.subarray(0, -1),
  ]) {
    const value = decode(bytes);
    assert.equal(value.isSecret, true, bytes.toString());
    const shown = [value.preview(), ...value.views.map((view) => value.render(view))];
    assert.doesNotMatch(shown.join(), new RegExp(`HUNTE|${btoa("HUNTER")}`));
  }
});

test("a segment named secrets counts under both the separator and a slash", () => {
  for (const key of ["app::secrets::pw", "secrets::pw", "app::secrets", "/app/secrets/pw", "app/secrets::pw"]) {
    assert.deepEqual(decode("HUNTER", key, "::").views, [], key);
    assert.doesNotMatch(decode('{"p":"HUNTER"}', key, "::").render("json"), /HUNTER/, key);
  }
  assert.equal(decode("text", "app::nosecrets::pw", "::").isSecret, false);
});

test("a reference to a Secret is not masked", () => {
  assert.equal(decode('{"ref":{"kind":"Secret","name":"tls"}}').isSecret, false);
});

test("malformed and deeply nested values fall back to plain views", () => {
  assert.equal(decode(`${"[".repeat(100_000)}${"]".repeat(100_000)}`).format, "Text");
  assert.equal(decode('{"a":').format, "Text");
  const whole = stored("v1", "Pod", field(1, field(1, "name"), field(8, Buffer.of(8, 1))));
  for (let at = 4; at < whole.length; at++) {
    for (const bytes of [whole.subarray(0, at), Buffer.from(whole).fill(0xff, at, at + 1)]) {
      const value = decode(bytes);
      for (const view of value.views) assert.notEqual(value.render(view), "");
    }
  }
});
