/**
 * Resets V8's flags to their defaults. The main thread's heap keeps the settings from the launcher, and src/bin/etcd.ts
 * later sets --heap-growing-percent again.
 *
 * Under any other flags, V8 rejects the code cache of each built-in module that Node loads, and every later thread must
 * compile that module too. `dist/bin/etcd` therefore runs this file first, and it must import as little as possible.
 */
import { setV8Flags } from "../platform/native/index.js";

setV8Flags("--max-semi-space-size=0 --initial-old-space-size=0 --memory-reducer --heap-growing-percent=0");
