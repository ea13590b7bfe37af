/** The live changes under a prefix, newest first. */
import { useEffect, useState } from "preact/hooks";
import type { Change } from "../../protocol.js";
import { callErrorOf, watch, type CallError } from "../api.js";
import { clockText, counted, keyText, nameText, numberText, sizeText } from "../format.js";
import { linkTo } from "../route.js";
import { Badge, Empty, ErrorNotice, Loading, Table } from "../ui/parts.js";

const rowsMax = 200;
const tones = { create: "good", update: "info", delete: "bad" } as const;

interface Feed {
  readonly changes: readonly Change[];
  readonly total: number;
}

export function Changes({ prefix }: { prefix: string }) {
  const [live, setLive] = useState<Feed>();
  const [paused, setPaused] = useState<Feed>();
  const [error, setError] = useState<CallError>();
  const [attempt, setAttempt] = useState(0);
  useEffect(() => {
    const controller = new AbortController();
    const follow = async (): Promise<void> => {
      let feed: Feed = { changes: [], total: 0 };
      for await (const { changes, skipped } of watch(prefix, controller.signal)) {
        // The list never has a gap: after skipped changes, it starts again.
        const older = skipped > 0 ? [] : feed.changes;
        feed = {
          changes: [...changes.toReversed(), ...older].slice(0, rowsMax),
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
          <Badge tone={error ? "bad" : paused ? "plain" : "good"} hasDot>
            {error ? "Stopped" : paused ? "Paused" : "Watching"}
          </Badge>
          {counted(total, "change")}
          {changes.length < total && `, the latest ${changes.length} shown`}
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
      {total === 0 ? (
        !error && (
          <Empty icon="pulse" title="No changes yet">
            Writes under this prefix appear here as they happen.
          </Empty>
        )
      ) : (
        <div class="card">
          <Table label="Changes" columns={["Received", "Change", "Key", "Value", "#Size", "#Revision"]}>
            {changes.map(({ timeMs, type, key, revision, bytes, preview }) => (
              <tr key={`${revision} ${key}`}>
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
            ))}
          </Table>
        </div>
      )}
    </>
  );
}
