/** Chooses the endpoint, and where the bucket's name goes, from the variables and the profile as the AWS CLI does. */
import type { Environment } from "../platform/base/index.js";
import { BackupError } from "./backup-error.js";
import { checkEndpoint, type S3Settings } from "./s3-settings.js";

/** The sections of an AWS configuration file. Nested keys are joined with a dot, as in `s3.addressing_style`. */
type Sections = Readonly<Record<string, Readonly<Record<string, string | undefined>>>>;

interface Addressing {
  /** Absent for AWS itself. */
  readonly endpoint?: string;
  /** Whether the bucket's name goes in the path instead of the host name. */
  readonly forcePathStyle: boolean;
}

/** Reads the AWS configuration files. Throws BackupError if a setting is malformed. */
export async function loadAddressing(settings: S3Settings, environment: Environment): Promise<Addressing> {
  const { parseKnownFiles } = await import("@smithy/core/config");
  const { AWS_CONFIG_FILE: configFilepath, AWS_SHARED_CREDENTIALS_FILE: filepath } = environment;
  const paths = { ...(configFilepath && { configFilepath }), ...(filepath && { filepath }) };
  const sections: Sections = await parseKnownFiles({ ...paths, ignoreCache: true });
  const profile = sections[environment["AWS_PROFILE"] || "default"] ?? {};
  const ignoresEndpoints =
    environment["AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"] || profile["ignore_configured_endpoint_urls"];
  const endpoint =
    settings.endpoint ?? (ignoresEndpoints?.toLowerCase() === "true" ? undefined : endpointOf(profile, sections));
  const style = profile["s3.addressing_style"] ?? "auto";
  if (!["auto", "path", "virtual"].includes(style))
    throw new BackupError(`addressing_style must be auto, path or virtual, not ${JSON.stringify(style)}`);
  // AWS's wildcard certificate does not match a bucket name with dots, and other stores rarely have wildcard DNS.
  const forcePathStyle = style === "auto" ? endpoint !== undefined || settings.bucket.includes(".") : style === "path";
  return { ...(endpoint && { endpoint }), forcePathStyle };
}

function endpointOf(profile: Sections[string], sections: Sections): string | undefined {
  const name = profile["services"];
  const services = name === undefined ? {} : sections[`services.${name}`];
  if (services === undefined) throw new BackupError(`the AWS configuration has no section [services ${name}]`);
  return checkEndpoint("endpoint_url", services["s3.endpoint_url"] ?? profile["endpoint_url"]);
}
