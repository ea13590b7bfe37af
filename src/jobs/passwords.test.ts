/** Tests the scheduling of password hashes, in simulated time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { hashPassword, verifyPassword } from "../platform/native/index.js";
import { ErrContextCanceled, ErrTooManyRequests } from "../proto/errors/index.js";
import { Passwords } from "./passwords.js";

const hashMs = 80;
const stepMs = 10;
const anyHash = new Uint8Array(0);

/** A machine on which every hash takes `hashMs`. */
class Machine {
  nowMs = 0;
  hasThreads = true;
  /** The passwords whose hash has started. */
  readonly started: string[] = [];
  readonly passwords: Passwords;
  readonly #timers = new Map<number, (() => void)[]>();

  constructor(threadsMax: number) {
    const run = <T>(password: string, isBackground: boolean, result: T): Promise<T> => {
      if (isBackground && !this.hasThreads) throw new Error("Resource temporarily unavailable");
      this.started.push(isBackground ? `${password} (background)` : password);
      return this.sleep(hashMs).then(() => result);
    };
    this.passwords = new Passwords(
      {
        hashPassword: (password, _cost, isBackground) => run(password, isBackground, "hash"),
        verifyPassword: (password, _hash, isBackground) => run(password, isBackground, password !== "wrong"),
      },
      { cost: 10, threadsMax, nowMs: () => this.nowMs },
    );
  }

  sleep(ms: number): Promise<void> {
    const atMs = this.nowMs + ms;
    return new Promise((resolve) => this.#timers.set(atMs, [...(this.#timers.get(atMs) ?? []), resolve]));
  }

  async advance(ms: number): Promise<void> {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs; await nextTurn()) {
      this.nowMs += stepMs;
      for (const fire of this.#timers.get(this.nowMs) ?? []) fire();
    }
  }

  /** Returns whether a login succeeds within the timeout. */
  async tryLogin(timeoutMs: number): Promise<boolean> {
    const aborter = new AbortController();
    const timeout = this.sleep(timeoutMs).then(() => false);
    const succeeded = await Promise.race([this.passwords.verify("right", anyHash, aborter.signal), timeout]);
    if (!succeeded) aborter.abort();
    return succeeded;
  }
}

test("runs one hash per thread in arrival order, and only one at normal priority", async () => {
  const machine = new Machine(3);
  for (const password of "abcde") void machine.passwords.hash(password);
  assert.deepEqual(machine.started.splice(0), ["a", "b (background)", "c (background)"]);
  await machine.advance(hashMs);
  assert.deepEqual(machine.started, ["d", "e (background)"]);
});

test("hashes one password at a time if no thread can be created", async () => {
  const machine = new Machine(16);
  machine.hasThreads = false;
  const results = ["a", "wrong", "c"].map((password) => machine.passwords.verify(password, anyHash));
  await machine.advance(3 * hashMs);
  assert.deepEqual(machine.started, ["a", "wrong", "c"]);
  assert.deepEqual(await Promise.all(results), [true, false, true]);
});

test("a caller that has gone gives up its place in the queue, but not a hash in progress", async () => {
  const machine = new Machine(1);
  const { passwords, started } = machine;
  const aborter = new AbortController();
  const running = passwords.verify("wrong", anyHash, aborter.signal);
  const waiting = passwords.verify("gone", anyHash, aborter.signal);
  for (let i = 1; i < 1000; i++) void passwords.verify("next", anyHash);
  await assert.rejects(passwords.verify("excess", anyHash), ErrTooManyRequests);
  aborter.abort();
  await assert.rejects(waiting, ErrContextCanceled);
  void passwords.verify("admitted", anyHash);
  assert.deepEqual(started, ["wrong"]);
  await machine.advance(hashMs);
  assert.equal(await running, false);
  assert.deepEqual(started, ["wrong", "next"]);
});

for (const threads of [1, 2, 16])
  for (const gapMs of [0, 20])
    test(`300 clients, ${gapMs} ms apart, that retry after 5 s waste few hashes on ${threads} threads`, async () => {
      const machine = new Machine(threads);
      let loggedIn = 0;
      const login = async (): Promise<unknown> => ((await machine.tryLogin(5000)) ? loggedIn++ : login());
      for (let i = 0; i < 300; i++) {
        void login();
        await machine.advance(gapMs);
      }
      await machine.advance(Math.max(hashMs, (1.05 * 300 * hashMs) / threads - machine.nowMs));
      assert.equal(loggedIn, 300);
    });

test("under lasting overload, logins succeed at nearly the full rate, and a caller with a long timeout gets its turn", async () => {
  const machine = new Machine(1);
  let loggedIn = 0;
  const overload = async (ms: number): Promise<void> => {
    for (let i = 0; i < ms / stepMs; i++) {
      void machine.tryLogin(1000).then((succeeded) => (loggedIn += Number(succeeded)));
      await machine.advance(stepMs);
    }
  };
  await overload(4000);
  const patient = machine.tryLogin(2000);
  await overload(4000);
  assert.equal(await patient, true);
  assert.ok(loggedIn >= (0.95 * machine.nowMs) / hashMs, `${loggedIn} logins`);
});

test("bcrypt gives the same results in the background", async () => {
  for (const isBackground of [false, true]) {
    const hash = Buffer.from(await hashPassword(Buffer.from("right"), 4, !isBackground));
    assert.equal(await verifyPassword(Buffer.from("right"), hash, isBackground), true);
    assert.equal(await verifyPassword(Buffer.from("wrong"), hash, isBackground), false);
    await assert.rejects(hashPassword(Buffer.from("right"), 3, isBackground));
  }
});
