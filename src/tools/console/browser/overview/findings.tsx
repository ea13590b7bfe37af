/** Doctor's findings, and the checks that passed or were skipped. */
import type { Overview } from "../../protocol.js";
import { call } from "../api.js";
import { counted } from "../format.js";
import { useAction, useShared } from "../state.js";
import { Badge, Card, ErrorNotice } from "../ui/parts.js";

const tones = { critical: "bad", warning: "warn", info: "info" } as const;
const titles = { critical: "Critical", warning: "Warning", info: "Info" };

/** Doctor writes commands between backquotes. */
const withCode = (text: string) => text.split("`").map((part, i) => (i % 2 === 0 ? part : <code>{part}</code>));

export function Findings({ overview: { findings, passed, skipped } }: { overview: Overview }) {
  const { refresh } = useShared();
  const action = useAction();
  const runAll = async (): Promise<void> => {
    await call("overview", { thorough: true });
    refresh("Ran all checks.");
  };
  const button = (
    <button
      type="button"
      disabled={action.isBusy}
      title="Also compares the members' hashes, for which each reads its whole database"
      onClick={() => action.run(runAll)}
    >
      {action.isBusy ? "Checking…" : "Run all checks"}
    </button>
  );
  return (
    <Card title={findings.length === 0 ? "No findings" : counted(findings.length, "finding")} aside={button}>
      <ErrorNotice error={action.error} />
      {findings.map(({ id, severity, summary, evidence, fix }) => (
        <article class="finding" key={id + evidence[0]}>
          <Badge tone={tones[severity]}>{titles[severity]}</Badge>
          <div>
            <h3>{summary}</h3>
            <ul class="muted">
              {evidence.map((line) => (
                <li>{line}</li>
              ))}
            </ul>
            <p>
              <strong>Fix:</strong> {withCode(fix)}
            </p>
          </div>
        </article>
      ))}
      <details class="checks">
        <summary>
          {counted(passed.length, "check")} passed, {skipped.length} skipped
        </summary>
        <p class="row">
          {passed.map((name) => (
            <Badge tone="good">{name}</Badge>
          ))}
        </p>
        {skipped.map(({ name, reason }) => (
          <p>
            <Badge>{name}</Badge> {reason}
          </p>
        ))}
      </details>
    </Card>
  );
}
