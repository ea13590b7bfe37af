/** Calls the console's server. The token is kept in local storage, which unlike a cookie is private to this port. */
import type { Calls, ChangeBatch, Failure, RequestOf, ResponseOf } from "../protocol.js";

export class CallError extends Error {
  /** "offline" means that the console's server did not respond. */
  readonly kind: Failure["kind"] | "offline";

  constructor(kind: CallError["kind"], message: string) {
    super(message);
    this.kind = kind;
  }
}

export function callErrorOf(error: unknown): CallError {
  return error instanceof CallError ? error : new CallError("offline", "Check that etcdctl console is still running.");
}

/** Moves a token from the address to storage, so that the address can be shared. Returns whether there was one. */
export function adoptToken(): boolean {
  const token = /^#token=([\w-]+)$/.exec(location.hash)?.[1];
  if (token === undefined) return false;
  saveToken(token);
  history.replaceState(null, "", location.pathname);
  return true;
}

export function saveToken(token: string): void {
  localStorage.setItem("token", token);
}

async function post(name: string, request: object, signal: AbortSignal | null): Promise<Response> {
  const headers = { authorization: `Bearer ${localStorage.getItem("token")}`, "content-type": "application/json" };
  const body = JSON.stringify(request);
  // Under the page's own referrer policy, some browsers would send "Origin: null".
  const response = await fetch(`api/${name}`, { method: "POST", headers, body, signal, referrerPolicy: "same-origin" });
  if (response.ok) return response;
  const { kind, message } = (await response.json()) as Failure;
  throw new CallError(kind, message);
}

export async function call<Name extends keyof Calls>(
  name: Name,
  request: RequestOf<Name>,
  signal: AbortSignal | null = null,
): Promise<ResponseOf<Name>> {
  return (await (await post(name, request, signal)).json()) as ResponseOf<Name>;
}

/** Makes a call that changes the cluster. Without a response, the page cannot know whether it has. */
export function write<Name extends keyof Calls>(name: Name, request: RequestOf<Name>): Promise<ResponseOf<Name>> {
  return call(name, request).catch((error: unknown) => {
    if (error instanceof CallError) throw error;
    throw new CallError("outcome-unknown", "The console did not respond. Check that etcdctl console is still running.");
  });
}

export const isOutcomeUnknown = (error: unknown): boolean =>
  error instanceof CallError && error.kind === "outcome-unknown";

/** Yields the changes under a prefix. It ends only by throwing. */
export async function* watch(prefix: string, signal: AbortSignal): AsyncGenerator<ChangeBatch> {
  const { body } = await post("changes", { prefix }, signal);
  const reader = body!.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ""; ;) {
    const { value, done } = await reader.read();
    if (done) throw new CallError("offline", "The stream of changes has ended.");
    const lines = (rest + value).split("\n");
    rest = lines.pop()!;
    for (const line of lines) {
      const batch = JSON.parse(line) as ChangeBatch;
      if (batch.failure !== undefined) throw new CallError(batch.failure.kind, batch.failure.message);
      yield batch;
    }
  }
}
