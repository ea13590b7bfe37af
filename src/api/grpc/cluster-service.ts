/**
 * Handles the membership changes of etcdserverpb.Cluster, Maintenance's MoveLeader and Downgrade, drains and
 * replacements. A canceled call gets no response, but the requested change may still take effect.
 * Thread: main.
 */
import { EtcdError, ErrMemberBadUrls, ErrMemberNotFound, GrpcCode } from "../../proto/errors/index.js";
import { type Member, memberIdText, parsePeerUrls } from "../../state/membership/index.js";
import {
  AbandonRequestDescriptor,
  decodeAbandonRequest,
  decodeDowngradeRequest,
  decodeDrainRequest,
  decodeMemberAddRequest,
  decodeMemberPromoteRequest,
  decodeMemberRemoveRequest,
  decodeMemberUpdateRequest,
  decodeMoveLeaderRequest,
  decodeReadinessRequest,
  decodeReplaceRequest,
  DowngradeRequestDescriptor,
  DrainRequestDescriptor,
  encodeDowngradeResponse,
  encodeDrainResponse,
  encodeMemberAddResponse,
  encodeMemberPromoteResponse,
  encodeMemberRemoveResponse,
  encodeMemberUpdateResponse,
  encodeMoveLeaderResponse,
  encodeReadinessResponse,
  MemberAddRequestDescriptor,
  MemberPromoteRequestDescriptor,
  MemberRemoveRequestDescriptor,
  MemberUpdateRequestDescriptor,
  MoveLeaderRequestDescriptor,
  ReadinessRequestDescriptor,
  ReplaceRequestDescriptor,
  type MemberInit,
  type ResponseHeaderInit,
} from "../../proto/index.js";
import type { ConfChangeDone, ConfChangeOutcome, EtcdServer } from "../../server/index.js";

/** The request type of each method. */
export const clusterRequests = {
  memberAdd: MemberAddRequestDescriptor,
  memberRemove: MemberRemoveRequestDescriptor,
  memberUpdate: MemberUpdateRequestDescriptor,
  memberPromote: MemberPromoteRequestDescriptor,
  moveLeader: MoveLeaderRequestDescriptor,
  downgrade: DowngradeRequestDescriptor,
  drain: DrainRequestDescriptor,
  undrain: DrainRequestDescriptor,
  replace: ReplaceRequestDescriptor,
  abandon: AbandonRequestDescriptor,
  readiness: ReadinessRequestDescriptor,
} as const;
export type ClusterMethod = keyof typeof clusterRequests;

/**
 * Validates the peer URLs of the MemberAddRequest in `bytes[start, end)`. This does not depend on the caller's
 * identity.
 */
export function validateMemberAdd(bytes: Uint8Array, start: number, end: number): EtcdError | null {
  return parsePeerUrls(decodeMemberAddRequest(bytes, start, end).peerURLs) === null ? new ErrMemberBadUrls() : null;
}

/** Encodes the response to a membership change, given the resulting member list. */
type EncodeMembers = (response: { header: ResponseHeaderInit; members: MemberInit[] }) => Uint8Array;

export class ClusterService {
  readonly #server: EtcdServer;
  /** Calls in flight by call ID, each with the function that cancels the wait for its outcome. */
  readonly #calls = new Map<number, () => void>();

  constructor(server: EtcdServer) {
    this.#server = server;
  }

  memberAdd(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const { peerURLs, isLearner } = decodeMemberAddRequest(bytes, start, end);
    this.#startCall(callId, () => this.#reconfiguration.add(peerURLs, isLearner, this.#additionFor(callId)));
  }

  replace(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const request = decodeReplaceRequest(bytes, start, end);
    this.#startCall(callId, () => this.#server.core.cluster.replacements.start(request, this.#additionFor(callId)));
  }

  abandon(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const { ID } = decodeAbandonRequest(bytes, start, end);
    const done = this.#completionFor(callId, encodeMemberRemoveResponse);
    this.#startCall(callId, () => this.#server.core.cluster.replacements.abandon(ID, done));
  }

  readiness(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const { clusterId, memberId, core, replies } = this.#server;
    const member = core.cluster.view.members.get(decodeReadinessRequest(bytes, start, end).ID);
    if (member === undefined) return replies.error(callId, new ErrMemberNotFound());
    let isCanceled = false;
    this.#calls.set(callId, () => (isCanceled = true));
    core.cluster.readiness.check(member, (step) => {
      if (isCanceled) return;
      const header = { clusterId, memberId, raftTerm: core.term };
      this.#respond(callId, encodeReadinessResponse({ header, missingStep: step ?? "" }));
      replies.flush();
    });
  }

  #additionFor(callId: number): (outcome: ConfChangeOutcome, added: Member | null) => void {
    return (outcome, added) => {
      const encode: EncodeMembers = (response) => encodeMemberAddResponse({ ...response, member: protoOf(added!) });
      this.#completionFor(callId, encode)(outcome);
    };
  }

  memberRemove(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const { ID } = decodeMemberRemoveRequest(bytes, start, end);
    this.#startCall(callId, () =>
      this.#reconfiguration.remove(ID, this.#completionFor(callId, encodeMemberRemoveResponse)),
    );
  }

  memberUpdate(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const { ID, peerURLs } = decodeMemberUpdateRequest(bytes, start, end);
    const done = this.#completionFor(callId, encodeMemberUpdateResponse);
    this.#startCall(callId, () => this.#reconfiguration.update(ID, peerURLs, done));
  }

  /** `token` is the caller's auth token. An etcd leader requires it when the request is forwarded. */
  memberPromote(callId: number, bytes: Uint8Array, start: number, end: number, token?: string): void {
    const { ID } = decodeMemberPromoteRequest(bytes, start, end);
    const done = this.#completionFor(callId, encodeMemberPromoteResponse);
    this.#startCall(callId, () => this.#reconfiguration.promote(ID, done, token));
  }

  moveLeader(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const { targetID } = decodeMoveLeaderRequest(bytes, start, end);
    const done = (error: EtcdError | null): void => {
      if (error === null) this.#respond(callId, encodeMoveLeaderResponse({}));
      else this.#fail(callId, error);
    };
    this.#startCall(callId, () => this.#server.core.cluster.transfer.moveLeader(targetID, done));
  }

  downgrade(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const { action, version } = decodeDowngradeRequest(bytes, start, end);
    this.#startCall(callId, () => {
      this.#server.core.cluster.downgrades.request(action, version, (result) => {
        if ("error" in result) return this.#fail(callId, result.error);
        // The header needs the store's revision, so the apply thread sends the response.
        if (this.#calls.delete(callId))
          this.#server.core.requests.calls.respondWithHeader(callId, encodeDowngradeResponse(result));
      });
      return () => {};
    });
  }

  drain(callId: number, bytes: Uint8Array, start: number, end: number): void {
    this.#changeDrain(callId, decodeDrainRequest(bytes, start, end).ID, (done) =>
      this.#server.core.withdrawal.drain(done),
    );
  }

  undrain(callId: number, bytes: Uint8Array, start: number, end: number): void {
    this.#changeDrain(callId, decodeDrainRequest(bytes, start, end).ID, (done) => {
      this.#server.core.withdrawal.undrain();
      done(null);
    });
  }

  #changeDrain(callId: number, id: bigint, change: (done: (error: EtcdError | null) => void) => void): void {
    const { clusterId, memberId, core, replies } = this.#server;
    if (id !== memberId) {
      const text = `etcdserver: the request for member ${memberIdText(id)} reached member ${memberIdText(memberId)}`;
      return replies.error(callId, new EtcdError(GrpcCode.FailedPrecondition, text));
    }
    let isCanceled = false;
    this.#calls.set(callId, () => (isCanceled = true));
    change((error) => {
      if (isCanceled) return;
      const header = { clusterId, memberId, raftTerm: core.term };
      if (error === null) this.#respond(callId, encodeDrainResponse({ header, reason: core.withdrawal.reason ?? "" }));
      else this.#fail(callId, error);
      replies.flush();
    });
  }

  /** Called when the client has canceled the call. */
  cancel(callId: number): void {
    const cancelWait = this.#calls.get(callId);
    this.#calls.delete(callId);
    cancelWait?.();
  }

  get #reconfiguration(): EtcdServer["core"]["cluster"]["reconfiguration"] {
    return this.#server.core.cluster.reconfiguration;
  }

  /**
   * Registers a call and starts it with `run`, which returns a cancel function and may complete the call synchronously.
   */
  #startCall(callId: number, run: () => () => void): void {
    this.#calls.set(callId, () => {});
    const cancelWait = run();
    if (this.#calls.has(callId)) this.#calls.set(callId, cancelWait);
  }

  #completionFor(callId: number, encode: EncodeMembers): ConfChangeDone {
    return ({ members, error }) => {
      if (error !== null) return this.#fail(callId, error);
      const { clusterId, memberId, core } = this.#server;
      const header = { clusterId, memberId, raftTerm: core.term };
      this.#respond(callId, encode({ header, members: members.map(protoOf) }));
    };
  }

  #respond(callId: number, message: Uint8Array): void {
    if (this.#calls.delete(callId)) this.#server.replies.respond(callId, message);
  }

  #fail(callId: number, error: EtcdError): void {
    if (this.#calls.delete(callId)) this.#server.replies.error(callId, error);
  }
}

function protoOf({ id, name, peerURLs, clientURLs, isLearner, replacedBy }: Member): MemberInit {
  return { ID: id, name, peerURLs, clientURLs, isLearner, replacedBy };
}
