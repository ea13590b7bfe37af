/** The list of leases, and one lease with its keys. */
import type { Lease } from "../protocol.js";
import { counted, durationText, keyText, numberText } from "./format.js";
import { linkTo, numberIn, type Parameters } from "./route.js";
import { useCall } from "./state.js";
import { Card, Empty, Facts, Loader, Meter, Table } from "./ui/parts.js";

const pollMs = 5000;

const keyLink = (key: string) => (
  <a class="mono" href={linkTo("keys", { key })}>
    {keyText(key)}
  </a>
);

function Remaining({ lease: { ttl, grantedTtl } }: { lease: Lease }) {
  return (
    <span class="gauge">
      <Meter share={ttl / grantedTtl} /> {durationText(ttl)}
    </span>
  );
}

export function LeasesPage({ parameters }: { parameters: Parameters }) {
  const { id } = parameters;
  return id === undefined ? <LeaseList offset={numberIn(parameters, "offset") ?? 0} /> : <OneLease id={id} />;
}

function LeaseList({ offset }: { offset: number }) {
  const list = useCall("leases", { offset }, pollMs);
  return (
    <>
      <div>
        <h1>Leases</h1>
        <p class="muted">A lease that is not renewed in time expires, and its keys are deleted.</p>
      </div>
      <Loader of={list}>
        {({ total, pageSize, leases }) => {
          const pager =
            total > pageSize || offset > 0 ? (
              <>
                <span class="muted">
                  Page {Math.floor(offset / pageSize) + 1} of {numberText(Math.ceil(total / pageSize))}
                </span>
                {offset > 0 && (
                  <a class="button" href={linkTo("leases", { offset: Math.max(0, offset - pageSize) })}>
                    Previous
                  </a>
                )}
                {offset + pageSize < total && (
                  <a class="button" href={linkTo("leases", { offset: offset + pageSize })}>
                    Next
                  </a>
                )}
              </>
            ) : undefined;
          return (
            <Card title={counted(total, "lease")} aside={pager}>
              {leases.length === 0 ? (
                <Empty icon="clock" title="No leases">
                  Locks, elections and expiring keys appear here.
                </Empty>
              ) : (
                <Table label="Leases" columns={["ID", "Remaining", "Granted", "#Keys", "First keys"]}>
                  {leases.map((lease) => (
                    <tr key={lease.id}>
                      <th scope="row">
                        <a class="mono" href={linkTo("leases", { id: lease.id })}>
                          {lease.id}
                        </a>
                      </th>
                      <td>
                        <Remaining lease={lease} />
                      </td>
                      <td>{durationText(lease.grantedTtl)}</td>
                      <td class="number">{numberText(lease.keyCount)}</td>
                      <td class="fill">{lease.keys.map(keyLink)}</td>
                    </tr>
                  ))}
                </Table>
              )}
            </Card>
          );
        }}
      </Loader>
    </>
  );
}

function OneLease({ id }: { id: string }) {
  const loaded = useCall("lease", { id }, pollMs);
  return (
    <>
      <div>
        <a href={linkTo("leases")}>All leases</a>
        <h1>
          Lease <span class="mono">{id}</span>
        </h1>
      </div>
      <Loader of={loaded}>
        {(lease) =>
          lease === null ? (
            <Empty icon="clock" title="This lease has expired or was revoked" />
          ) : (
            <>
              <Facts of={{ Remaining: <Remaining lease={lease} />, Granted: durationText(lease.grantedTtl) }} />
              <Card
                title={counted(lease.keyCount, "key")}
                aside={lease.keys.length < lease.keyCount && `The first ${numberText(lease.keys.length)} are shown`}
              >
                {lease.keyCount === 0 ? (
                  <Empty icon="key" title="No keys are attached" />
                ) : (
                  <Table label="Attached keys" columns={["Key"]}>
                    {lease.keys.map((key) => (
                      <tr>
                        <td class="fill">{keyLink(key)}</td>
                      </tr>
                    ))}
                  </Table>
                )}
              </Card>
            </>
          )
        }
      </Loader>
    </>
  );
}
