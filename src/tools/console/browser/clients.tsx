/** The clients, prefixes and keys that cause the most load, across all members. */
import type { LoadRow } from "../protocol.js";
import { keyText, percentText } from "./format.js";
import { useCall } from "./state.js";
import { Card, Loader, Meter, Notice, Table } from "./ui/parts.js";

const pollMs = 2000;
const rowsShown = 5;

export function ClientsPage() {
  return (
    <Loader of={useCall("clients", {}, pollMs)}>
      {({ tables, certificates, gaps }) => (
        <>
          <div>
            <h1>Clients</h1>
            <p class="muted">The heaviest clients, prefixes and keys of the last minute, estimated from samples.</p>
          </div>
          {gaps.length > 0 && (
            <Notice tone="plain" title="The load on these members is unknown.">
              {gaps.join("; ")}
            </Notice>
          )}
          {tables.map(({ title, clients, prefixes, keys }) => (
            <Card key={title} title={title[0]!.toUpperCase() + title.slice(1)}>
              <div class="rankings">
                <Ranking title={title} subject="Client" rows={clients} />
                {prefixes.length > 0 && <Ranking title={title} subject="Prefix" rows={prefixes} />}
                {keys.length > 0 && <Ranking title={title} subject="Key" rows={keys} />}
              </div>
            </Card>
          ))}
          {certificates.length > 0 && (
            <Card title="Client certificates">
              <Table label="Client certificates" columns={["Name", "Address", "Expires"]}>
                {certificates.map(({ name, address, expiresMs }) => (
                  <tr>
                    <td>{keyText(name)}</td>
                    <td class="mono">{address}</td>
                    <td>{new Date(expiresMs).toISOString()}</td>
                  </tr>
                ))}
              </Table>
            </Card>
          )}
        </>
      )}
    </Loader>
  );
}

function Ranking({ title, subject, rows }: { title: string; subject: string; rows: readonly LoadRow[] }) {
  return (
    <Table label={`${subject}: ${title}`} columns={[subject, "#Amount", "Share"]}>
      {rows.slice(0, rowsShown).map(({ name, prefix, amountText, share }) => (
        <tr>
          <td class="mono wrap">
            {name}
            {prefix !== "" && <div class="muted">mostly {prefix}</div>}
          </td>
          <td class="number">{amountText}</td>
          <td>
            <span class="gauge">
              <Meter share={share} /> {percentText(share)}
            </span>
          </td>
        </tr>
      ))}
    </Table>
  );
}
