/** The small components that all views use, including the loading, empty and error states. */
import type { ComponentChildren } from "preact";
import type { CallError } from "../api.js";
import type { Loaded } from "../state.js";
import { Icon, type IconName } from "./icon.js";

export type Tone = "good" | "warn" | "bad" | "info" | "plain";

interface Parent {
  children?: ComponentChildren;
}

export function Badge({ tone = "plain", hasDot = false, children }: Parent & { tone?: Tone; hasDot?: boolean }) {
  return <span class={`badge ${tone}${hasDot ? " dot" : ""}`}>{children}</span>;
}

export function Card({ title, aside, children }: Parent & { title: string; aside?: ComponentChildren }) {
  return (
    <section class="card">
      <div class="card-head">
        <h2>{title}</h2>
        {aside && <div class="row">{aside}</div>}
      </div>
      {children}
    </section>
  );
}

export function Notice({ tone, title, children }: Parent & { tone: Tone; title?: string }) {
  const isUrgent = tone === "bad" || tone === "warn";
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : undefined}>
      {isUrgent && <Icon name="alert" />}
      <div>
        {title && <strong>{title} </strong>}
        {children}
      </div>
    </div>
  );
}

export function Empty({ icon, title, children }: Parent & { icon: IconName; title: string }) {
  return (
    <div class="empty">
      <Icon name={icon} />
      <strong>{title}</strong>
      {children}
    </div>
  );
}

export const errorTitles: Readonly<Record<CallError["kind"], string>> = {
  token: "The token has expired.",
  invalid: "The request is invalid.",
  denied: "Permission denied.",
  unavailable: "The cluster is unavailable.",
  "outcome-unknown": "The write may or may not have been applied.",
  compacted: "This revision has been compacted.",
  offline: "The console does not respond.",
  other: "The cluster rejected the request.",
};

export function ErrorNotice({ error }: { error: CallError | undefined }) {
  return error ? (
    <Notice tone="bad" title={errorTitles[error.kind]}>
      {error.message}
    </Notice>
  ) : null;
}

export function Loading() {
  return (
    <div class="empty" aria-busy="true">
      <span class="spinner" />
      Loading…
    </div>
  );
}

/** Shows the result of a call, or its loading or error state. */
export function Loader<Data>({ of, children }: { of: Loaded<Data>; children: (data: Data) => ComponentChildren }) {
  if (of.error === undefined) return of.data === undefined ? <Loading /> : <>{children(of.data)}</>;
  return (
    <Empty icon={of.error.kind === "denied" ? "lock" : "alert"} title={errorTitles[of.error.kind]}>
      <span>{of.error.message}</span>
      <button type="button" onClick={of.retry}>
        Try again
      </button>
    </Empty>
  );
}

/** Returns the tone for the used share of a limit. */
export const toneOfShare = (share: number): Tone => (share >= 0.95 ? "bad" : share >= 0.8 ? "warn" : "info");

/** A bar that illustrates a number next to it. `faint` is a further share, drawn after the first. */
export function Meter({ share, faint = 0, tone = "info" }: { share: number; faint?: number; tone?: Tone }) {
  return (
    <span class={`meter ${tone}`} aria-hidden="true">
      <span style={{ width: `${Math.min(100, 100 * share)}%` }} />
      <span class="faint" style={{ width: `${Math.max(0, Math.min(100 - 100 * share, 100 * faint))}%` }} />
    </span>
  );
}

/** A column whose title begins with "#" is aligned for numbers. */
export function Table({ label, columns, children }: Parent & { label: string; columns: readonly string[] }) {
  return (
    <div class="table" role="group" aria-label={label} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {columns.map((title) => (
              <th scope="col" class={title.startsWith("#") ? "number" : ""}>
                {title.replace(/^#/, "")}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>{children}</tbody>
      </table>
    </div>
  );
}

export function Facts({ of }: { of: Readonly<Record<string, ComponentChildren>> }) {
  return (
    <dl class="facts">
      {Object.entries(of).map(
        ([name, value]) =>
          value !== undefined && (
            <div>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </div>
          ),
      )}
    </dl>
  );
}

interface Tab {
  readonly title: string;
  readonly link: string;
  readonly isCurrent: boolean;
}

export function Tabs({
  label,
  tabs,
  kind = "tabs",
}: {
  label: string;
  tabs: readonly Tab[];
  kind?: "tabs" | "segments";
}) {
  return (
    <nav class={kind} aria-label={label}>
      {tabs.map(({ title, link, isCurrent }) => (
        <a href={link} aria-current={isCurrent ? "true" : undefined}>
          {title}
        </a>
      ))}
    </nav>
  );
}
