/**
 * The clients of a scenario with authentication. An administrator keeps granting and revoking a guest's role. The guest
 * logs in at one member, and uses its token at all of them. None of its calls may succeed without the role.
 */
import type { Reply } from "../../src/platform/native/batches.test-support.js";
import { ErrInvalidAuthToken, ErrPermissionDenied, GrpcCode } from "../../src/proto/errors/index.js";
import { authRpc, kvRpc } from "../../src/proto/index.js";
import { memberFor } from "./lease-clients.js";
import { allKeys } from "./list-clients.js";
import { Random } from "./random.js";
import { callUnary, type UnaryCall } from "./streams.js";
import type { World } from "./world.js";

const guest = { name: "guest", user: "guest", password: "secret", role: "root" };
const key = Buffer.from("guest");

export class AuthClients {
  readonly #world: World;
  readonly #random: Random;
  #hasUser = false;
  #token: string | null = null;

  constructor(world: World) {
    this.#world = world;
    this.#random = new Random(world.scenario.seed, 5);
  }

  start(): void {
    this.#repeat(16, () => this.#administer());
    this.#repeat(48, () => (this.#token === null ? this.#logIn() : this.#useToken(this.#token)));
    if (this.#world.scenario.fetchMs !== undefined) this.#repeat(48, () => this.#list());
  }

  /** Calls `run` about `times` times while faults are injected. */
  #repeat(times: number, run: () => void): void {
    const {
      timeline,
      scenario: { durationMs },
    } = this.#world;
    for (let atMs = durationMs / 6; atMs < durationMs; atMs += this.#random.around(durationMs / times))
      timeline.at(atMs, run);
  }

  #administer(): void {
    const { auth } = this.#world.checker.oracle;
    const hasRole = auth.hasHadRoleSince(guest.name, this.#world.checker.committedIndex);
    const rpc = !this.#hasUser ? authRpc.UserAdd : hasRole ? authRpc.UserRevokeRole : authRpc.UserGrantRole;
    this.#call({ rpc, message: rpc.encode(guest) }, ({ code }) => (this.#hasUser ||= code === GrpcCode.OK));
  }

  #logIn(): void {
    const rpc = authRpc.Authenticate;
    this.#call({ rpc, message: rpc.encode(guest) }, ({ code, message }) => {
      if (code === GrpcCode.OK) this.#token = rpc.decode(message).token;
    });
  }

  #useToken(token: string): void {
    const { checker, faultCounts } = this.#world;
    const { committedIndex } = checker;
    const rpc = this.#random.pick([kvRpc.Range, kvRpc.Range, kvRpc.Put]);
    const request = { key, serializable: rpc === kvRpc.Range && this.#random.oneIn(2) };
    this.#call({ rpc, message: rpc.encode(request), token }, ({ code, text }, appliedIndex) => {
      const index = request.serializable ? appliedIndex : committedIndex;
      // A member forgets its tokens when it restarts.
      if (text === ErrInvalidAuthToken.message) this.#token = null;
      else if (text === ErrPermissionDenied.message) faultCounts.note("permission denied");
      else if (code === GrpcCode.OK && !checker.oracle.auth.hasHadRoleSince(guest.name, index))
        this.#world.fail("a revoked permission stops working", `${rpc.path} succeeds after entry ${index}`);
    });
  }

  /** Keys without values are read either at once or by a long read, which must not outlast the guest's role. */
  #list(): void {
    const world = this.#world;
    const member = memberFor(world, this.#random.below(world.members.length));
    if (member === null || this.#token === null) return;
    const onReplySent = ({ code }: Reply): void => {
      const index = member.process?.storage.worker.turnIndex ?? member.backend.consistentIndex;
      if (code === GrpcCode.OK && !world.checker.oracle.auth.hasHadRoleSince(guest.name, index))
        world.fail("a revoked permission stops working", `a list is sent after entry ${index}`);
    };
    const message = kvRpc.Range.encode({ ...allKeys, keysOnly: true, serializable: true });
    callUnary(world, member, { rpc: kvRpc.Range, message, token: this.#token, timeoutMs: 2000, onReplySent }, () => {});
  }

  /** Calls any member. `onReply` also receives the index that the member had applied before the call. */
  #call(
    call: Pick<UnaryCall, "rpc" | "message" | "token">,
    onReply: (reply: Reply, appliedIndex: number) => void,
  ): void {
    const world = this.#world;
    const member = memberFor(world, this.#random.below(world.members.length));
    if (member === null) return;
    const { appliedIndex, process } = member;
    const onReplySent = (reply: Reply): void => onReply(reply, member.process === process ? appliedIndex : 0);
    callUnary(world, member, { ...call, timeoutMs: 2000, cancels: this.#random.oneIn(2), onReplySent }, () => {});
  }
}
