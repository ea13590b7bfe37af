import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { withPlainFields } from "./plain-fields.js";

test("renames private members in place, but not in strings, comments or regular expressions", () => {
  assert.equal(
    withPlainFields('export class A { #a = "🙂 this.#a"; /* #a */ #b() { return /.#a/.test(`#a${this.#a}`); } }'),
    'export class A { $a = "🙂 this.#a"; /* #a */ $b() { return /.#a/.test(`#a${this.$a}`); } }',
  );
});

test("drops only the declarations of fields that the constructor always assigns", () => {
  const body = "constructor(x) { this.ab = x; this.#b = x; if (x) this.c = x; this.d = x; this.e = x; }";
  assert.equal(
    withPlainFields(`class A { a; ab; #b; c; d = 1; static e; ${body} }`),
    `class A { a;         c; d = 1; static e; ${body.replace("#", "$")} }`,
  );
});

test("keeps the fields of a derived class apart from those of its base class", () => {
  const program = `
    class Base { #value = 1; base() { return this.#value; } }
    class Derived extends Base { #value = 2; both() { return [this.base(), this.#value].join(); } }
    new Derived().both();`;
  assert.equal(runInNewContext(withPlainFields(program)), "1,2");
});

test("leaves a class alone if renaming could change its meaning", () => {
  for (const member of ["has(x) { return #a in x; }", "Inner = class extends A { #a; };", "$a = 1;"]) {
    const text = `class A { #a; ${member} }`;
    assert.equal(withPlainFields(text), text);
  }
});
