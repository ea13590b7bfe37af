/** The state that all views share, and the hooks with which they load data and run actions. */
import { createContext } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import type { Calls, RequestOf, ResponseOf, Settings } from "../protocol.js";
import { call, callErrorOf, type CallError } from "./api.js";

interface Shared extends Settings {
  /** Increases whenever the views should load their data again. */
  readonly generation: number;
  /** Reloads all views, and shows a message if there is one. */
  refresh(message?: string): void;
}

export const SharedState = createContext<Shared | null>(null);

/** Whether the last overview found the console running and the cluster with a quorum. */
export const ClusterServes = createContext(true);

export const useShared = (): Shared => useContext(SharedState)!;

export interface Loaded<Data> {
  /** The last result. It is kept during a reload of the same request, and after that fails. */
  readonly data: Data | undefined;
  /** When `data` arrived. Undefined after a failure. */
  readonly timeMs: number | undefined;
  readonly error: CallError | undefined;
  retry(): void;
}

/** Makes a call, and repeats it when the request or the generation changes, or every `pollMs` while the page is visible. */
export function useCall<Name extends keyof Calls>(
  name: Name,
  request: RequestOf<Name>,
  pollMs?: number,
): Loaded<ResponseOf<Name>> {
  const id = name + JSON.stringify(request);
  const generation = useContext(SharedState)?.generation;
  const [attempt, setAttempt] = useState(0);
  const [result, setResult] = useState<{
    id: string;
    data?: ResponseOf<Name> | undefined;
    timeMs?: number;
    error?: CallError;
  }>();
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    let timer: number | undefined;
    const load = async (): Promise<void> => {
      try {
        const data = await call(name, request, signal);
        if (!signal.aborted) setResult({ id, data, timeMs: Date.now() });
      } catch (error) {
        if (!signal.aborted)
          setResult((last) => ({ id, data: last?.id === id ? last.data : undefined, error: callErrorOf(error) }));
      }
      poll();
    };
    const poll = (): void => {
      if (pollMs !== undefined && !signal.aborted)
        timer = setTimeout(() => (document.hidden ? poll() : void load()), pollMs);
    };
    void load();
    return () => {
      controller.abort();
      clearTimeout(timer);
    };
  }, [id, generation, attempt]);
  const current = result?.id === id ? result : undefined;
  const retry = (): void => {
    setResult(undefined);
    setAttempt(attempt + 1);
  };
  return { data: current?.data, timeMs: current?.timeMs, error: current?.error, retry };
}

export interface Action {
  readonly isBusy: boolean;
  readonly error: CallError | undefined;
  run(body: () => Promise<void>): void;
}

/** Tracks an action that the user starts. */
export function useAction(): Action {
  const [state, setState] = useState<Omit<Action, "run">>({ isBusy: false, error: undefined });
  const run = (body: () => Promise<void>): void => {
    if (state.isBusy) return;
    setState({ isBusy: true, error: undefined });
    body().then(
      () => setState({ isBusy: false, error: undefined }),
      (error: unknown) => setState({ isBusy: false, error: callErrorOf(error) }),
    );
  };
  return { ...state, run };
}
