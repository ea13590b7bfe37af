/**
 * A client of the AWS SDK for one bucket: credentials, region redirects and error messages. The SDK signs and retries
 * requests. It is loaded at the first request, so the member's own process never loads it.
 */
import type { S3, S3ClientConfig } from "@aws-sdk/client-s3";
import type { Environment } from "../platform/base/index.js";
import { BackupError } from "./backup-error.js";
import { loadAddressing } from "./s3-addressing.js";
import { defaultRegion, type S3Settings } from "./s3-settings.js";
import { S3Transport } from "./s3-transport.js";
import { StoreTimeoutError } from "./store-errors.js";

const attemptsMax = 4;
/** Time limit for reading the AWS configuration files, and for obtaining credentials. */
const credentialsMsMax = 60_000;
/** After these errors, the next request reloads the credentials: their file may have been replaced. */
const credentialErrors =
  /^(CredentialsProviderError|InvalidAccessKeyId|SignatureDoesNotMatch|ExpiredToken|InvalidToken)$/;

/** The properties that the SDK adds to an error. */
interface SdkError extends NodeJS.ErrnoException {
  readonly $metadata?: { readonly httpStatusCode?: number };
  readonly $response?: { readonly headers?: Readonly<Record<string, string>> };
  readonly Region?: string;
}

/** A failed S3 request. As with a file system, `code` is ENOENT if the object does not exist. */
export class S3Error extends BackupError {
  readonly status: number | undefined;
  readonly code: string;

  constructor(action: string, error: SdkError) {
    const status = error.$metadata?.httpStatusCode;
    const kind = [status, error.name === "Error" ? undefined : error.name].filter((part) => part !== undefined);
    const detail = error.message.split("\n")[0] || error.code;
    super(`cannot ${action}: ${kind.length === 0 ? "" : `${kind.join(" ")}: `}${detail}`);
    this.status = status;
    this.code = error.name === "NoSuchKey" ? "ENOENT" : error.name;
  }
}

export class S3Connection {
  readonly #settings: S3Settings;
  readonly #environment: Environment;
  #transport: S3Transport | null = null;
  #client: Promise<S3> | null = null;
  /** The bucket's region, once a redirect has named it. */
  #bucketRegion: string | undefined;

  constructor(settings: S3Settings, environment: Environment) {
    this.#settings = settings;
    this.#environment = environment;
  }

  /** Sends a request. `action` completes "cannot …" in the message of the BackupError that a failure throws. */
  async send<T>(action: string, request: (client: S3) => Promise<T>): Promise<T> {
    try {
      return await request(await this.#authenticated()).catch(async (error: SdkError) => {
        if (!this.#followRedirect(error)) throw error;
        return request(await this.#authenticated());
      });
    } catch (thrown) {
      if (thrown instanceof BackupError) throw thrown;
      const error = thrown as SdkError;
      if (credentialErrors.test(error.name)) this.#client = null;
      const failure = new S3Error(action, error);
      // The SDK also names reset connections TimeoutError, but those have a code.
      throw error.name === "TimeoutError" && error.code === undefined
        ? new StoreTimeoutError(failure.message)
        : failure;
    }
  }

  /** Switches to the region that the error names, if any. The SDK's own redirects would send every upload twice. */
  #followRedirect(error: SdkError): boolean {
    const region = error.$response?.headers?.["x-amz-bucket-region"] ?? error.Region;
    const isRedirect = [301, 307, 400].includes(error.$metadata?.httpStatusCode ?? 0);
    if (!isRedirect || region === undefined || !/^[\w-]+$/.test(region)) return false;
    if (region !== this.#bucketRegion) this.#client = null;
    this.#bucketRegion = region;
    return true;
  }

  /** Returns the client once it has valid credentials. The SDK caches them, and refreshes them before they expire. */
  async #authenticated(): Promise<S3> {
    let timer: NodeJS.Timeout | undefined;
    const timeout = new Promise<never>((_, reject) => {
      const message = `timed out after ${credentialsMsMax / 1000} s loading the AWS configuration and credentials`;
      timer = setTimeout(() => reject(new StoreTimeoutError(message)), credentialsMsMax);
    });
    try {
      const client = await Promise.race([(this.#client ??= this.#newClient()), timeout]);
      await Promise.race([client.config.credentials(), timeout]);
      return client;
    } catch (error) {
      this.#client = null;
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  async #newClient(): Promise<S3> {
    const { S3 } = await import("@aws-sdk/client-s3");
    const { credentials, caFile } = this.#settings;
    const config: S3ClientConfig & { readonly ignoreCache: boolean } = {
      ...(await loadAddressing(this.#settings, this.#environment)),
      ...(credentials === undefined ? {} : { credentials: { ...credentials } }),
      requestHandler: (this.#transport ??= await S3Transport.open(this.#environment, caFile)),
      maxAttempts: attemptsMax,
      // Passed on to the credential providers, which otherwise read each file only once per process.
      ignoreCache: true,
      // Many compatible stores reject the SDK's default checksums. Uploads carry Content-MD5, which all accept.
      requestChecksumCalculation: "WHEN_REQUIRED",
      responseChecksumValidation: "WHEN_REQUIRED",
      expectContinueHeader: false,
    };
    const region =
      this.#bucketRegion ?? this.#settings.region ?? (await new S3(config).config.region().catch(() => defaultRegion));
    return new S3({ ...config, region });
  }
}
