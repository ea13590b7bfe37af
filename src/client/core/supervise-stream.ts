/** Keeps a long-lived stream open across broken connections, unavailable members and expired tokens. */
import { ErrUserEmpty, EtcdError } from "../../proto/errors/index.js";
import { Backoff, onAbort } from "./abort.js";
import type { Channel } from "./channel.js";
import { clientClosed, isStaleToken } from "./failures.js";
import type { GrpcStream } from "./grpc-stream.js";

export interface StreamPolicy {
  readonly headers: Readonly<Record<string, string>>;
  /** Returns whether to open another stream, on another member, after this error. */
  isTransient(error: EtcdError): boolean;
}

/** A stream that lasts this long counts as healthy, and its successor is opened without much delay. */
const healthyMs = 1000;

/**
 * Calls `serve` with one stream after another, until `signal` is aborted. `isReplacement` is false for the first.
 * Rejects at the first error that another stream would not cure.
 */
export async function superviseStream(
  channel: Channel,
  method: string,
  policy: StreamPolicy,
  signal: AbortSignal,
  serve: (stream: GrpcStream, isReplacement: boolean) => Promise<void>,
): Promise<void> {
  const backoff = new Backoff();
  let needsToken = false;
  for (let isReplacement = false; !signal.aborted; isReplacement = true) {
    const startMs = performance.now();
    let stream: GrpcStream | undefined;
    const detach = onAbort(signal, () => stream?.cancel());
    try {
      stream = await channel.open(method, { headers: policy.headers, signal, reusesToken: !needsToken });
      needsToken = false;
      if (!signal.aborted) await serve(stream, isReplacement);
    } catch (error) {
      if (signal.aborted) return;
      if (channel.closed.aborted) throw clientClosed();
      if (channel.canAuthenticate && (isStaleToken(error) || error instanceof ErrUserEmpty)) needsToken = true;
      else if (!(error instanceof EtcdError && policy.isTransient(error))) throw error;
      else if (stream !== undefined) channel.failOver(stream);
    } finally {
      detach();
      stream?.cancel();
    }
    if (performance.now() - startMs >= healthyMs) backoff.reset();
    await backoff.wait(signal);
  }
}
