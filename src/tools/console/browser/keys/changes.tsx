/** The live changes under a prefix, newest first. */
import { Fragment } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import type { Change } from "../../protocol.js";
import { callErrorOf, watch, type CallError } from "../api.js";
import { clockText, counted, keyText, nameText, numberText, sizeText } from "../format.js";
import { linkTo } from "../route.js";
import { ClusterServes } from "../state.js";
import { Badge, Empty, ErrorNotice, Loading, Notice, Table } from "../ui/parts.js";

const rowsMax = 200;
const tones = { create: "good", update: "info", delete: "bad" } as const;

interface Feed {
  /** `skipped` is the number of changes before this one that arrived too fast to be listed. */
  readonly changes: readonly (Change & { readonly skipped: number })[];
  readonly total: number;
}

export function Changes({ prefix }: { prefix: string }) {
  const [live, setLive] = useState<Feed>();
  const [paused, setPaused] = useState<Feed>();
  const [error, setError] = useState<CallError>();
  const isServing = useContext(ClusterServes);
  const [attempt, setAttempt] = useState(0);
  useEffect(() => {
    const controller = new AbortController();
    const follow = async (): Promise<void> => {
      let feed: Feed = { changes: [], total: 0 };
      for await (const { changes, skipped } of watch(prefix, controller.signal)) {
        const added = changes.map((change, i) => ({ ...change, skipped: i === 0 ? skipped : 0 }));
        feed = {
          changes: [...added.toReversed(), ...feed.changes].slice(0, rowsMax),
          total: feed.total + changes.length + skipped,
        };
        setLive(feed);
      }
    };
    setError(undefined);
    follow().catch((failure: unknown) => controller.signal.aborted || setError(callErrorOf(failure)));
    return () => controller.abort();
  }, [prefix, attempt]);
  const shown = paused ?? live;
  if (shown === undefined && error === undefined) return <Loading />;
  const { changes = [], total = 0 } = shown ?? {};
  return (
    <>
      <div class="row spread">
        <span class="row muted">
          <Badge tone={error || !isServing ? "bad" : paused ? "plain" : "good"} hasDot>
            {error ? "Stopped" : !isServing ? "Interrupted" : paused ? "Paused" : "Watching"}
          </Badge>
          {counted(total, "change")}
          {changes.length < total && `, of which ${numberText(total - changes.length)} are not listed`}
        </span>
        {error ? (
          <button type="button" onClick={() => setAttempt(attempt + 1)}>
            Watch again
          </button>
        ) : (
          <button type="button" onClick={() => setPaused(paused ? undefined : live)}>
            {paused ? "Resume" : "Pause"}
          </button>
        )}
      </div>
      <ErrorNotice error={error} />
      {!error && !isServing && (
        <Notice tone="warn">The list may be incomplete until the cluster responds again. It then catches up.</Notice>
      )}
      {total === 0 ? (
        !error &&
        isServing && (
          <Empty icon="pulse" title="No changes yet">
            Writes under this prefix appear here as they happen.
          </Empty>
        )
      ) : (
        <div class="card">
          <Table label="Changes" columns={["Received", "Change", "Key", "Value", "#Size", "#Revision"]}>
            {changes.map(({ timeMs, type, key, revision, bytes, preview, skipped }) => (
              <Fragment key={`${revision} ${key}`}>
                <tr>
                  <td class="muted">{clockText(timeMs)}</td>
                  <td>
                    <Badge tone={tones[type]}>{type}</Badge>
                  </td>
                  <td class="fill">
                    <a
                      href={linkTo("keys", {
                        key,
                        tab: "history",
                        revision: type === "delete" ? revision - 1 : revision,
                      })}
                    >
                      {nameText(key, prefix)}
                    </a>
                  </td>
                  <td class="preview muted">{keyText(preview)}</td>
                  <td class="number">{type === "delete" ? "–" : sizeText(bytes)}</td>
                  <td class="number">{numberText(revision)}</td>
                </tr>
                {skipped > 0 && (
                  <tr>
                    <td class="muted" colSpan={6}>
                      {counted(skipped, "change")} arrived too fast to be listed.
                    </td>
                  </tr>
                )}
              </Fragment>
            ))}
          </Table>
        </div>
      )}
    </>
  );
}
