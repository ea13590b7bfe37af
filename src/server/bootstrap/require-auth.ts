/**
 * Implements --auth-root-password-file: a member enables authentication before it serves its first client, so that a
 * cluster that is created without an operator is never open.
 *
 * Thread: main, at startup.
 */
import { readFileSync } from "node:fs";
import {
  encodeAuthRoleAddRequest,
  encodeAuthUserAddRequest,
  encodeAuthUserGrantRoleRequest,
  RequestField,
} from "../../proto/index.js";
import { passwordBytesMax } from "../../state/auth/index.js";
import type { EtcdServer } from "../member/etcd-server.js";
import { BootstrapError } from "./bootstrap.js";

const root = "root";
/** Proposals are repeated at this interval, because they are lost if the leader changes. */
const retryMs = 1000;
const pollMs = 20;

/** Returns the password in the file, without a final newline. Throws `BootstrapError`. */
export function readRootPassword(path: string): string {
  try {
    const password = readFileSync(path, "utf8").replace(/\r?\n$/, "");
    if (password === "" || Buffer.byteLength(password) > passwordBytesMax)
      throw new Error(`the password must have 1 to ${passwordBytesMax} bytes`);
    return password;
  } catch (error) {
    throw new BootstrapError(`--auth-root-password-file: ${(error as Error).message}`, { cause: error });
  }
}

/**
 * Resolves once authentication is enabled. All members may do this concurrently: a step that has already been taken is
 * rejected when it is applied, so an existing user root keeps its password.
 */
export async function requireAuth({ core, passwords, clock }: EtcdServer, password: string): Promise<void> {
  const { requests } = core;
  // A quarantined member applies no entries and serves no keys, but must report its state.
  const isDone = (): boolean => core.isQuarantined || requests.callers.isAuthOn;
  await Promise.race([Promise.all([core.ready, core.capable]), core.quarantined]);
  if (isDone()) return;
  const hashedPassword = Buffer.from(await passwords.hash(password)).toString("base64");
  const pause = (): Promise<void> => new Promise((resolve) => void clock.after(pollMs, resolve));
  for (let proposedMs = -Infinity; !isDone(); await pause()) {
    if (clock.nowMs() - proposedMs < retryMs) continue;
    proposedMs = clock.nowMs();
    requests.enqueueInternal(RequestField.AuthUserAdd, encodeAuthUserAddRequest({ name: root, hashedPassword }));
    requests.enqueueInternal(RequestField.AuthRoleAdd, encodeAuthRoleAddRequest({ name: root }));
    requests.enqueueInternal(
      RequestField.AuthUserGrantRole,
      encodeAuthUserGrantRoleRequest({ user: root, role: root }),
    );
    requests.proposeInternal(RequestField.AuthEnable, new Uint8Array(0));
  }
}
