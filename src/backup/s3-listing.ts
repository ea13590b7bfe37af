/** Lists the objects below a prefix. The result is complete, or the listing fails: a restore trusts it to find the newest state. */
import { BackupError } from "./backup-error.js";
import type { S3Connection } from "./s3-connection.js";
import type { S3Settings } from "./s3-settings.js";

/** Ten million objects at S3's page size. Stops a store that returns new continuation tokens forever. */
const pagesMax = 10_000;

interface Page {
  readonly IsTruncated?: boolean | undefined;
  readonly Contents?: readonly { readonly Key?: string | undefined }[] | undefined;
  readonly NextContinuationToken?: string | undefined;
}

/** Where the next page starts: at a token of ListObjectsV2, or after a key with the original ListObjects. */
type Cursor = { readonly ContinuationToken?: string } | { readonly Marker: string };

/** Returns the keys without the prefix. */
export async function listObjects(connection: S3Connection, { bucket, prefix }: S3Settings): Promise<string[]> {
  const action = `list s3://${bucket}/${prefix}`;
  const keys = new Set<string>();
  const cursors = new Set<string>();
  let cursor: Cursor | null = {};
  while (cursor !== null) {
    const position: Cursor = cursor;
    if (cursors.has(JSON.stringify(position)) || cursors.size === pagesMax)
      throw new BackupError(`cannot ${action}: the listing is truncated, and the store does not advance to its end`);
    cursors.add(JSON.stringify(position));
    const page: Page = await connection.send<Page>(action, (client) => {
      const request = { Bucket: bucket, Prefix: prefix, ...position };
      return "Marker" in position ? client.listObjects(request) : client.listObjectsV2(request);
    });
    for (const { Key = "" } of page.Contents ?? []) if (Key.startsWith(prefix)) keys.add(Key.slice(prefix.length));
    cursor = nextCursor(page, action);
  }
  return [...keys];
}

/** Returns null after the last page. */
function nextCursor({ IsTruncated, NextContinuationToken, Contents }: Page, action: string): Cursor | null {
  if (IsTruncated === false) return null;
  if (NextContinuationToken) return { ContinuationToken: NextContinuationToken };
  if (IsTruncated === undefined)
    throw new BackupError(`cannot ${action}: the response is not an S3 listing (it has no IsTruncated element)`);
  // Stores that only implement the original ListObjects return no token.
  const lastKey = Contents?.at(-1)?.Key;
  if (lastKey === undefined)
    throw new BackupError(`cannot ${action}: the listing is truncated, but has no continuation token`);
  return { Marker: lastKey };
}
