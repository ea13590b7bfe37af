/** Implements etcdctl member drain and undrain, which must call the affected member itself. */
import { clientText } from "../../client/index.js";
import { ErrUnhealthy, EtcdError, GrpcCode } from "../../proto/errors/index.js";
import { clusterRpc, withdrawalRpc, type DrainResponse } from "../../proto/index.js";
import { CommandError, ExitCode } from "../cli/index.js";
import { formatted, type Formatted } from "./display.js";
import { orFail, type Session } from "./session.js";

export async function changeDrain(session: Session, id: bigint, method: "Drain" | "Undrain"): Promise<void> {
  const name = id.toString(16);
  const endpoints = await endpointsOf(session, id);
  let result: Formatted<DrainResponse>;
  try {
    const client = await session.connect(endpoints, session.security, { onFailure: undefined });
    const deadline = performance.now() + session.flags["command-timeout"];
    result = await client.invoke(formatted(withdrawalRpc[method]), { ID: id }, { deadline });
  } catch (error) {
    if (!(error instanceof EtcdError || error instanceof CommandError)) throw error;
    const text = `cannot ${method.toLowerCase()} member ${name} at ${endpoints.join(",")}: ${explain(error)}`;
    throw new CommandError(ExitCode.Error, text);
  }
  const { reason } = result.response;
  const undrained = reason === "" ? "is in service" : `is not drained, but remains withdrawn: ${reason}`;
  session.display.show({
    simple: () => `Member ${name} ${method === "Drain" ? "is drained" : undrained}\n`,
    ...result.formatters,
  });
}

/** Returns the member's client URLs, or the only given endpoint if that is the member, as it may be a tunnel. */
async function endpointsOf(session: Session, id: bigint): Promise<readonly string[]> {
  const { header, members } = await orFail(session.callOnce(clusterRpc.MemberList, { linearizable: false }));
  if (header?.memberId === id && session.endpoints.length === 1) return session.endpoints;
  const member = members.find(({ ID }) => ID === id);
  if (member !== undefined && member.clientURLs.length > 0) return member.clientURLs;
  const known = members.map(({ ID, name }) => `${ID.toString(16)} (${name})`).join(", ");
  const problem = member === undefined ? `not found; the members are ${known}` : "has not started";
  throw new CommandError(ExitCode.Error, `member ${id.toString(16)} ${problem}`);
}

function explain(error: EtcdError | CommandError): string {
  if (!(error instanceof EtcdError)) return error.message;
  if (error.code === GrpcCode.Unimplemented)
    return "the member does not support draining, which is an etcd-ts extension";
  if (error.code === GrpcCode.DeadlineExceeded) return `the member did not respond (${error.message})`;
  if (error instanceof ErrUnhealthy) return "the other members that are in service are not a quorum";
  return clientText(error);
}
