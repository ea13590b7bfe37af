/** Backups in a bucket of Amazon S3 or a compatible object store. */
import { createHash } from "node:crypto";
import type { CompletedPart, PutObjectRequest } from "@aws-sdk/client-s3";
import { BackupError } from "./backup-error.js";
import type { BackupStore, StoreOptions } from "./backup-store.js";
import { S3Connection, S3Error } from "./s3-connection.js";
import { listObjects } from "./s3-listing.js";
import { s3SettingsOf, type S3Settings } from "./s3-settings.js";

/** Larger files are uploaded in parts of this size. S3 allows 10,000 parts. */
const partBytes = 8 << 20;
/** Maximum number of consecutive download attempts that receive no data. */
const downloadAttemptsMax = 4;
/** An incomplete multipart upload of this age was left by a process that was killed or lost its connection. */
const abandonedMs = 24 * 3_600_000;

interface ObjectId {
  readonly Bucket: string;
  readonly Key: string;
}

interface Part {
  readonly bytes: Uint8Array;
  readonly isLast: boolean;
}

export class S3Store implements BackupStore {
  readonly #settings: S3Settings;
  readonly #connection: S3Connection;
  readonly #encryption: Pick<PutObjectRequest, "ServerSideEncryption" | "SSEKMSKeyId">;

  /** `location` is s3://bucket/prefix. Does no I/O. */
  constructor(location: string, { environment, sse, sseKmsKeyId }: StoreOptions) {
    this.#settings = s3SettingsOf(location, environment);
    this.#connection = new S3Connection(this.#settings, environment);
    this.#encryption = {
      ServerSideEncryption: sse || (sseKmsKeyId ? "aws:kms" : undefined),
      SSEKMSKeyId: sseKmsKeyId || undefined,
    };
  }

  list(): Promise<string[]> {
    return listObjects(this.#connection, this.#settings);
  }

  /** Resumes an interrupted download, provided that the object has not changed. */
  async *read(name: string): AsyncGenerator<Uint8Array, void> {
    const object = this.#objectOf(name);
    const action = `read ${urlOf(object)}`;
    let offset = 0;
    let etag: string | undefined;
    for (let attempts = 1; ; attempts++) {
      const range = offset === 0 ? {} : { Range: `bytes=${offset}-`, IfMatch: etag };
      const response = await this.#connection.send(action, (client) => client.getObject({ ...object, ...range }));
      etag = response.ETag;
      // A store that ignores the range sends the object from its start.
      let position = response.ContentRange === undefined ? 0 : offset;
      try {
        for await (const chunk of response.Body as AsyncIterable<Uint8Array>) {
          const unseen = chunk.subarray(offset - position);
          position += chunk.length;
          if (unseen.length === 0) continue;
          [offset, attempts] = [position, 0];
          yield unseen;
        }
        return;
      } catch (error) {
        if (attempts === downloadAttemptsMax) throw new S3Error(action, error as Error);
      }
    }
  }

  async write(name: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const object = this.#objectOf(name);
    const action = `write ${urlOf(object)}`;
    const parts: CompletedPart[] = [];
    let upload: (ObjectId & { readonly UploadId: string }) | undefined;
    try {
      for await (const { bytes, isLast } of partsOf(chunks)) {
        // Buckets with Object Lock reject an upload without a checksum.
        const content = { Body: bytes, ContentMD5: createHash("md5").update(bytes).digest("base64") };
        if (isLast && upload === undefined) {
          await this.#connection.send(action, (client) =>
            client.putObject({ ...object, ...content, ...this.#encryption }),
          );
          return;
        }
        upload ??= { ...object, UploadId: await this.#createUpload(object) };
        const part = { ...upload, ...content, PartNumber: parts.length + 1 };
        const { ETag } = await this.#connection.send(action, (client) => client.uploadPart(part));
        parts.push({ PartNumber: part.PartNumber, ETag });
      }
      const completion = { ...upload!, MultipartUpload: { Parts: parts } };
      await this.#connection.send(action, (client) => client.completeMultipartUpload(completion));
    } catch (error) {
      if (upload !== undefined) await this.#abortUpload(upload).catch(() => {});
      throw error;
    }
  }

  async remove(name: string): Promise<void> {
    const object = this.#objectOf(name);
    try {
      await this.#connection.send(`delete ${urlOf(object)}`, (client) => client.deleteObject(object));
    } catch (error) {
      // S3 returns 204 for a missing object. Google Cloud Storage and others return 404.
      const isMissing = error instanceof S3Error && error.status === 404 && error.code !== "NoSuchBucket";
      if (!isMissing) throw error;
    }
  }

  async #createUpload(object: ObjectId): Promise<string> {
    // Best effort: the credentials may not permit listing uploads.
    await this.#abortAbandonedUploads(object).catch(() => {});
    const action = `write ${urlOf(object)}`;
    const request = { ...object, ...this.#encryption };
    const { UploadId } = await this.#connection.send(action, (client) => client.createMultipartUpload(request));
    if (!UploadId) throw new BackupError(`cannot ${action}: the store returned no upload ID`);
    return UploadId;
  }

  /**
   * Incomplete uploads are billed, but appear in no listing of objects. Only those in the directory of `current` are
   * known to be ours: other clusters and other programs may share the bucket and the prefix.
   */
  async #abortAbandonedUploads({ Bucket, Key: current }: ObjectId): Promise<void> {
    const Prefix = current.slice(0, current.lastIndexOf("/") + 1);
    if (Prefix === this.#settings.prefix) return;
    const { Uploads = [] } = await this.#connection.send("list multipart uploads", (client) =>
      client.listMultipartUploads({ Bucket, Prefix }),
    );
    for (const { Key = "", UploadId = "", Initiated } of Uploads) {
      const isOwn = Key.startsWith(Prefix) && /^[^/]+\.(db|log)$/.test(Key.slice(Prefix.length));
      const isAbandoned = Initiated !== undefined && Date.now() - Initiated.getTime() > abandonedMs;
      if (isOwn && isAbandoned) await this.#abortUpload({ Bucket, Key, UploadId });
    }
  }

  async #abortUpload(upload: ObjectId & { readonly UploadId: string }): Promise<void> {
    await this.#connection.send(`abort the upload of ${urlOf(upload)}`, (client) =>
      client.abortMultipartUpload(upload),
    );
  }

  #objectOf(name: string): ObjectId {
    return { Bucket: this.#settings.bucket, Key: `${this.#settings.prefix}${name}` };
  }
}

const urlOf = ({ Bucket, Key }: ObjectId): string => `s3://${Bucket}/${Key}`;

/** Regroups chunks into parts. All but the last have the same size, which some stores require. */
async function* partsOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Part, void> {
  let buffered: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of chunks) {
    buffered.push(chunk);
    length += chunk.length;
    if (length <= partBytes) continue;
    let rest = Buffer.concat(buffered, length);
    for (; rest.length > partBytes; rest = rest.subarray(partBytes))
      yield { bytes: rest.subarray(0, partBytes), isLast: false };
    buffered = [rest];
    ({ length } = rest);
  }
  yield { bytes: Buffer.concat(buffered, length), isLast: true };
}
