/** An in-process S3 bucket on loopback. It verifies signatures and checksums, and imitates the quirks of real stores. */
import assert from "node:assert/strict";
import { createHash, createHmac } from "node:crypto";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { createServer as createSecureServer } from "node:https";
import type { AddressInfo } from "node:net";

export const secret = "wJalrXUtnFEMI/K7MDENG";
const partBytesMin = 5 << 20;
const keysPerPage = 2;

/** Keeps the AWS SDK away from the instance metadata service and from the user's own configuration. */
export const hermeticAws: Readonly<Record<string, string>> = {
  AWS_EC2_METADATA_DISABLED: "true",
  AWS_CONFIG_FILE: "/dev/null",
  AWS_SHARED_CREDENTIALS_FILE: "/dev/null",
};
// A store that a test opens in this process reads these from `process.env`.
for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) delete process.env[name];
Object.assign(process.env, hermeticAws, { AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED: "true" });

interface BucketRequest {
  readonly method: string;
  readonly key: string;
  readonly query: URLSearchParams;
  readonly headers: IncomingMessage["headers"];
  readonly body: Buffer;
  readonly accessKeyId: string;
}

export interface BucketResponse {
  readonly status?: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Buffer;
  /** Closes the connection in the middle of the body. */
  readonly isCut?: boolean;
}

interface Upload {
  readonly key: string;
  readonly parts: Buffer[];
  readonly initiated: Date;
}

export const s3Error = (status: number, code: string, more = ""): BucketResponse => ({
  status,
  body: `<Error><Code>${code}</Code><Message>mock error</Message>${more}</Error>`,
});

export class Bucket {
  name = "bucket";
  region = "eu-test-1";
  readonly objects = new Map<string, Buffer>();
  /** Incomplete multipart uploads by ID. */
  readonly uploads = new Map<string, Upload>();
  /** All requests that had a valid signature, without their bodies. */
  readonly requests: Omit<BucketRequest, "body">[] = [];
  /** Access keys that the bucket accepts. All have the same secret. */
  readonly accessKeys = new Set(["AKID"]);
  /**
   * `busy` is the number of upcoming requests that get a 503. `cut` is the number of upcoming downloads that are
   * interrupted halfway.
   */
  busy = 0;
  cut = 0;
  /** Overrides responses. `proceed` executes the request. */
  intercept: ((request: BucketRequest, proceed: () => BucketResponse) => BucketResponse) | null = null;
  readonly #server: Server;
  readonly #scheme: string;

  constructor(tls?: { readonly key: string | Buffer; readonly cert: string | Buffer }) {
    const handle = (request: IncomingMessage, response: ServerResponse): void => void this.#handle(request, response);
    this.#server = tls === undefined ? createServer(handle) : createSecureServer(tls, handle);
    this.#scheme = tls === undefined ? "http" : "https";
  }

  get url(): string {
    return `${this.#scheme}://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** The environment variables that a client needs to reach this bucket. */
  get variables(): Readonly<Record<string, string>> {
    return {
      ...hermeticAws,
      AWS_ACCESS_KEY_ID: "AKID",
      AWS_SECRET_ACCESS_KEY: secret,
      AWS_REGION: this.region,
      AWS_ENDPOINT_URL: this.url,
    };
  }

  open(): Promise<void> {
    return new Promise((resolve) => void this.#server.listen(0, "127.0.0.1", resolve));
  }

  close(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }

  async #handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const chunks = await (request.toArray() as Promise<Buffer[]>).catch(() => null);
    // The client was killed during an upload.
    if (chunks === null) return;
    const { status = 200, headers, body = "", isCut } = this.#authorize(request, Buffer.concat(chunks));
    const bytes = Buffer.from(body);
    response.writeHead(status, { "content-length": bytes.length, ...headers });
    if (isCut === true) response.write(bytes.subarray(0, Math.ceil(bytes.length / 2)), () => response.destroy());
    else response.end(bytes);
  }

  #authorize(message: IncomingMessage, body: Buffer): BucketResponse {
    if (this.busy > 0) return (this.busy--, s3Error(503, "SlowDown"));
    const { method = "", headers } = message;
    const url = new URL(message.url!, this.url);
    const [, accessKeyId = "", region = ""] = /Credential=(\w+)\/\d+\/([^/]+)/.exec(headers.authorization ?? "") ?? [];
    if (!this.accessKeys.has(accessKeyId)) return s3Error(403, "InvalidAccessKeyId");
    if (!headers.authorization!.endsWith(signatureOf(message, url, region)))
      return s3Error(403, "SignatureDoesNotMatch");
    const [, bucket, ...path] = decodeURIComponent(url.pathname).split("/");
    const request = { method, key: path.join("/"), query: url.searchParams, headers, accessKeyId };
    this.requests.push(request);
    const proceed = (): BucketResponse => {
      if (bucket !== this.name) return s3Error(404, "NoSuchBucket");
      if (region === this.region) return this.#execute({ ...request, body });
      return { ...s3Error(301, "PermanentRedirect"), headers: { "x-amz-bucket-region": this.region } };
    };
    return this.intercept?.({ ...request, body }, proceed) ?? proceed();
  }

  #execute(request: BucketRequest): BucketResponse {
    const { method, key, query, headers, body } = request;
    // Require Content-MD5, as a bucket with Object Lock does.
    if (method === "PUT" && headers["content-md5"] !== createHash("md5").update(body).digest("base64"))
      return s3Error(400, "InvalidRequest");
    if (query.has("uploadId")) return this.#continueUpload(request);
    if (method === "GET" && query.has("uploads")) return this.#listUploads(query.get("prefix") ?? "");
    if (method === "GET") return key === "" ? this.#list(query) : this.#get(request);
    if (method === "POST") {
      const id = `${this.requests.length} & <1>`;
      this.uploads.set(id, { key, parts: [], initiated: new Date() });
      return { body: element("InitiateMultipartUploadResult", element("UploadId", escaped(id))) };
    }
    if (method === "PUT") this.objects.set(key, body);
    else this.objects.delete(key);
    return { status: method === "PUT" ? 200 : 204 };
  }

  #continueUpload({ method, key, query, body }: BucketRequest): BucketResponse {
    const id = query.get("uploadId")!;
    const parts = this.uploads.get(id)?.parts;
    if (parts === undefined) return s3Error(404, "NoSuchUpload");
    if (method === "PUT") {
      parts[Number(query.get("partNumber")) - 1] = body;
      return { headers: { etag: `"${md5(body)}"` } };
    }
    this.uploads.delete(id);
    if (method === "DELETE") return { status: 204 };
    assert.deepEqual(body.toString().match(/[0-9a-f]{32}/g), parts.map(md5));
    assert.ok(parts.slice(0, -1).every(({ length }) => length >= partBytesMin));
    this.objects.set(key, Buffer.concat(parts));
    return { body: element("CompleteMultipartUploadResult", element("Key", escaped(key))) };
  }

  #listUploads(prefix: string): BucketResponse {
    const uploads = [...this.uploads]
      .filter(([, { key }]) => key.startsWith(prefix))
      .map(([id, { key, initiated }]) =>
        element(
          "Upload",
          element("Key", escaped(key)),
          element("UploadId", escaped(id)),
          element("Initiated", initiated.toISOString()),
        ),
      );
    return { body: element("ListMultipartUploadsResult", ...uploads) };
  }

  #list(query: URLSearchParams): BucketResponse {
    const after = query.get("marker") ?? Buffer.from(query.get("continuation-token") ?? "", "base64").toString();
    const keys = [...this.objects.keys()].filter((key) => key.startsWith(query.get("prefix") ?? "") && key > after);
    const page = keys.toSorted().slice(0, keysPerPage);
    const isTruncated = keys.length > page.length;
    const hasToken = isTruncated && query.get("list-type") === "2";
    return {
      body: element(
        "ListBucketResult",
        element("IsTruncated", String(isTruncated)),
        hasToken ? element("NextContinuationToken", Buffer.from(page.at(-1)!).toString("base64")) : "",
        ...page.map((key) => element("Contents", element("Key", escaped(key)))),
      ),
    };
  }

  #get({ key, headers: { range, "if-match": expected } }: BucketRequest): BucketResponse {
    const object = this.objects.get(key);
    if (object === undefined) return s3Error(404, "NoSuchKey");
    const etag = `"${md5(object)}"`;
    if (expected !== undefined && expected !== etag) return s3Error(412, "PreconditionFailed");
    const isCut = this.cut > 0;
    if (isCut) this.cut--;
    if (range === undefined) return { headers: { etag }, body: object, isCut };
    const start = Number(/^bytes=(\d+)-$/.exec(range)![1]);
    const headers = { etag, "content-range": `bytes ${start}-${object.length - 1}/${object.length}` };
    return { status: 206, headers, body: object.subarray(start), isCut };
  }
}

export const element = (name: string, ...content: readonly string[]): string =>
  `<${name}>${content.join("")}</${name}>`;

const escaped = (text: string): string => text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&#62;");

const md5 = (bytes: Buffer): string => createHash("md5").update(bytes).digest("hex");

/** Computes Signature Version 4 over the headers that the client has signed. */
function signatureOf({ method, headers }: IncomingMessage, url: URL, region: string): string {
  const encoded = (text: string): string =>
    encodeURIComponent(text).replace(/[!'()*]/g, (each) => `%${each.charCodeAt(0).toString(16).toUpperCase()}`);
  const names = /SignedHeaders=([^,]*)/.exec(headers.authorization ?? "")?.[1] ?? "";
  const date = String(headers["x-amz-date"]);
  const scope = [date.slice(0, 8), region, "s3", "aws4_request"];
  const query = [...url.searchParams].map((pair) => pair.map(encoded).join("=")).toSorted();
  const signed = names.split(";").map((name) => `${name}:${String(headers[name])}\n`);
  const path = decodeURIComponent(url.pathname).split("/").map(encoded).join("/");
  const payload = String(headers["x-amz-content-sha256"]);
  const canonical = [method, path, query.join("&"), signed.join(""), names, payload].join("\n");
  const digest = createHash("sha256").update(canonical).digest("hex");
  const hmac = (key: string | Buffer, text: string): Buffer => createHmac("sha256", key).update(text).digest();
  const key = scope.reduce<string | Buffer>(hmac, `AWS4${secret}`);
  return hmac(key, ["AWS4-HMAC-SHA256", date, scope.join("/"), digest].join("\n")).toString("hex");
}
