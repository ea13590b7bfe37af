/** Validates and normalizes the peer URLs of a membership request. Pure. */
import { parseEtcdUrl, tryParse } from "../../platform/base/index.js";

/** Returns the URLs sorted and formatted as Go formats them, or null if the list is empty or any URL is invalid. */
export function parsePeerUrls(texts: readonly string[]): string[] | null {
  if (texts.length === 0) return null;
  const urls: string[] = [];
  for (const text of texts) {
    // Every etcd member must be able to parse the URL.
    const url = tryParse((each) => parseEtcdUrl(each, { isStrict: true }), text);
    if (url === undefined) return null;
    urls.push(url.text);
  }
  return urls.sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
}
