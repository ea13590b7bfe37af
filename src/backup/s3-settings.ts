/** Parses an s3:// location and the standard AWS environment variables. No I/O. */
import type { Environment } from "../platform/base/index.js";
import { BackupError } from "./backup-error.js";

/**
 * The AWS region to use when none is configured. S3 redirects requests for a bucket in another region to that region.
 */
export const defaultRegion = "us-east-1";

export interface S3Settings {
  readonly bucket: string;
  /** Empty, or ends with a slash. */
  readonly prefix: string;
  /** Where `endpoint`, `region` or `credentials` is undefined, it comes from the profile or the host. */
  readonly endpoint: string | undefined;
  readonly region: string | undefined;
  readonly credentials: StaticCredentials | undefined;
  readonly caFile: string | undefined;
}

interface StaticCredentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
}

/** Throws BackupError if the location or a variable is malformed. */
export function s3SettingsOf(location: string, environment: Environment): S3Settings {
  const [, bucket, prefix = ""] = /^s3:\/\/([^/]+)(?:\/(.*?))?\/?$/.exec(location) ?? [];
  if (bucket === undefined) throw new BackupError(`${location} is not of the form s3://bucket/prefix`);
  const endpoint = endpointOf(environment);
  const credentials = staticCredentialsOf(environment);
  const isSelfContained = credentials !== undefined && !environment["AWS_PROFILE"];
  return {
    bucket,
    prefix: prefix === "" ? "" : `${prefix}/`,
    endpoint,
    region:
      environment["AWS_REGION"] || environment["AWS_DEFAULT_REGION"] || (isSelfContained ? defaultRegion : undefined),
    credentials,
    caFile: environment["AWS_CA_BUNDLE"] || undefined,
  };
}

function endpointOf(environment: Environment): string | undefined {
  const name = environment["AWS_ENDPOINT_URL_S3"] ? "AWS_ENDPOINT_URL_S3" : "AWS_ENDPOINT_URL";
  return checkEndpoint(name, environment[name]);
}

/** Returns the value of the setting `name`, or undefined if it is empty. Throws BackupError if it is not a URL. */
export function checkEndpoint(name: string, endpoint: string | undefined): string | undefined {
  if (!endpoint) return undefined;
  if (!/^https?:\/\//i.test(endpoint) || !URL.canParse(endpoint))
    throw new BackupError(`${name} must be an http:// or https:// URL, not ${JSON.stringify(endpoint)}`);
  return endpoint;
}

/**
 * Returns the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, if set. As in the AWS CLI, they take
 * precedence over AWS_PROFILE. The SDK would prefer the profile.
 */
function staticCredentialsOf(environment: Environment): StaticCredentials | undefined {
  const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = environment;
  if (!accessKeyId && !secretAccessKey) return undefined;
  if (!accessKeyId || !secretAccessKey)
    throw new BackupError("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither");
  const sessionToken = environment["AWS_SESSION_TOKEN"];
  return { accessKeyId, secretAccessKey, ...(sessionToken ? { sessionToken } : {}) };
}
