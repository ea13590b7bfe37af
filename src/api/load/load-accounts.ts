/**
 * Attributes this member's load to clients, prefixes and keys (--load-accounting). It works on samples, so its cost does
 * not grow with the request rate, and an ordinary call never reaches it.
 *
 * Thread: main. Every table has a fixed bound, except for one entry per open watch stream or connection.
 */
import { type CallBatchReader, CallKind, MetadataTag } from "../../platform/native/index.js";
import { emptyBytes, type LoadCertificate, type LoadResponseInit } from "../../proto/index.js";
import { servedMethods, type ServedMethod } from "../grpc/methods.js";
import { LeaseOwners } from "./lease-owners.js";
import { Ranking, type Source } from "./ranking.js";
import { decodeSample, fieldAt, fieldsOf, headBytes, Sampler, varintOf, type Sample } from "./sample.js";

/** Recent totals cover the current period and the previous one. */
const periodMs = 30_000;
const nameLengthMax = 128;
/** A longer key counts only toward its prefix, because a sample may hold only its beginning. */
const keyBytesMax = 200;
const prefixPattern = /^\/?(?:[^/]{0,64}\/){0,2}/;
/** Number of certificates that are reported, and that each period remembers of closed connections. */
const certificatesMax = 20;
/** Tags of WatchRequest's fields. */
const watchTag = { create: 0x0a, cancel: 0x12 };

const measures = [
  "requests",
  "bytes-written",
  "bytes-returned",
  "keys-scanned",
  "watches-created",
  "leased-puts",
] as const;

class Period {
  readonly rankings = new Map(measures.map((measure) => [measure, new Ranking()]));
  certificates: readonly LoadCertificate[] = [];
  readonly startMs: number;

  constructor(startMs: number) {
    this.startMs = startMs;
  }
}

interface LoadAccountsOptions {
  readonly identities: { knownUserOf(record: CallBatchReader): string };
  readonly leases: { has(id: bigint): boolean };
  readonly nowMs: () => number;
}

export class LoadAccounts {
  readonly #options: LoadAccountsOptions;
  readonly #leases: LeaseOwners;
  /** By call ID. */
  readonly #watchStreams = new Map<number, { readonly source: Source; watches: number }>();
  readonly #watchSampler = new Sampler();
  /** By connection ID. */
  readonly #certificates = new Map<number, LoadCertificate>();
  #periods: readonly [previous: Period, current: Period];

  constructor(options: LoadAccountsOptions) {
    this.#options = options;
    this.#leases = new LeaseOwners((id) => options.leases.has(id));
    this.#periods = [new Period(options.nowMs()), new Period(options.nowMs())];
  }

  connected(record: CallBatchReader): void {
    const expiresMs = Date.parse(textOf(record, MetadataTag.CertificateExpiry));
    if (Number.isNaN(expiresMs)) return;
    const name = textOf(record, MetadataTag.CertificateName);
    const { address } = remoteOf(record);
    this.#certificates.set(record.connectionId, { name, address, expiresMs });
    // The client may have renewed its certificate.
    for (const period of this.#periods)
      period.certificates = period.certificates.filter((old) => old.name !== name || old.address !== address);
  }

  disconnected(connectionId: number): void {
    const certificate = this.#certificates.get(connectionId);
    if (certificate === undefined) return;
    this.#certificates.delete(connectionId);
    const period = this.#currentPeriod();
    period.certificates = firstToExpire([...period.certificates, certificate]);
  }

  /** Handles a Sample record. */
  sampled(record: CallBatchReader): void {
    const sample = decodeSample(record.bytes, record.messageStart, record.messageEnd);
    const method = servedMethods[record.method]!;
    const { key, rangeEnd, put } = subjectOf(method, sample);
    const source = this.#sourceOf(record);
    const prefix = prefixOf(key);
    const isSingle = key.length > 0 && key.length <= keyBytesMax && rangeEnd.length === 0;
    const single = isSingle ? Buffer.from(key).toString("latin1") : null;
    const { rankings } = this.#currentPeriod();
    const add = (measure: (typeof measures)[number], amount: number): void =>
      rankings.get(measure)!.add(source, prefix, sample.weight * amount, single);
    add("requests", sample.requests);
    add("bytes-returned", sample.responseBytes);
    add("keys-scanned", sample.keys);
    if (put.length > 0) add("bytes-written", sample.requestBytes);
    if (varintOf(fieldAt(put, 3)) !== 0n) add("leased-puts", 1);
    if (method.path.endsWith("/LeaseGrant") && sample.responseBytes > 0)
      this.#leases.granted(varintOf(fieldAt(sample.response, 2)), source, sample.weight);
  }

  /**
   * Handles any record of a watch stream. A request stands for `count` of its type. The member's own streams have no
   * address, and are not counted.
   */
  watchRecord(record: CallBatchReader, count = 1): void {
    const { kind, callId, bytes, messageStart, messageEnd } = record;
    if (kind === CallKind.Cancel) this.#watchStreams.delete(callId);
    if (kind === CallKind.Call && record.findMetadata(MetadataTag.RemoteAddress))
      this.#watchStreams.set(callId, { source: this.#sourceOf(record), watches: 0 });
    const stream = messageStart < messageEnd ? this.#watchStreams.get(callId) : undefined;
    if (stream === undefined) return;
    if (bytes[messageStart] === watchTag.cancel) stream.watches = Math.max(0, stream.watches - count);
    if (bytes[messageStart] !== watchTag.create) return;
    stream.watches += count;
    const weight = count * this.#watchSampler.weigh(0);
    if (weight === 0) return;
    const key = fieldAt(bytes.subarray(messageStart, Math.min(messageEnd, messageStart + headBytes)), 1, 1);
    this.#currentPeriod().rankings.get("watches-created")!.add(stream.source, prefixOf(key), weight);
  }

  report(): LoadResponseInit {
    this.#currentPeriod();
    const periods = this.#periods;
    const watches = new Ranking();
    for (const stream of this.#watchStreams.values()) watches.add(stream.source, null, stream.watches);
    return {
      windowMs: Math.ceil(this.#options.nowMs() - periods[0].startMs),
      rankings: [
        ...measures.map((measure) =>
          Ranking.report(
            measure,
            periods.map(({ rankings }) => rankings.get(measure)!),
          ),
        ),
        Ranking.report("watches", [watches]),
        Ranking.report("leases", [this.#leases.ranking()]),
      ],
      certificates: firstToExpire([
        ...this.#certificates.values(),
        ...periods.flatMap(({ certificates }) => certificates),
      ]),
    };
  }

  #currentPeriod(): Period {
    const [, last] = this.#periods;
    const elapsed = Math.floor((this.#options.nowMs() - last.startMs) / periodMs);
    const startMs = last.startMs + elapsed * periodMs;
    if (elapsed > 0) this.#periods = [elapsed === 1 ? last : new Period(startMs - periodMs), new Period(startMs)];
    return this.#periods[1];
  }

  #sourceOf(record: CallBatchReader): Source {
    const { address, port } = remoteOf(record);
    const user = this.#options.identities.knownUserOf(record).slice(0, nameLengthMax);
    const names = [user, textOf(record, MetadataTag.CertificateName), address, textOf(record, MetadataTag.UserAgent)];
    return { client: JSON.stringify(names), port };
  }
}

const textOf = (record: CallBatchReader, tag: number): string =>
  Buffer.from(record.metadata(tag) ?? emptyBytes).toString();

function remoteOf(record: CallBatchReader): { address: string; port: string } {
  const [, address = "", port = ""] = /^(.*?)(?::(\d+))?$/s.exec(textOf(record, MetadataTag.RemoteAddress))!;
  return { address, port };
}

function prefixOf(key: Uint8Array): string | null {
  return key.length === 0 ? null : prefixPattern.exec(Buffer.from(key).toString("latin1"))![0];
}

/** The key or range to which a sample is attributed, and its first PutRequest. Each may be empty. */
type Subject = Readonly<Record<"key" | "rangeEnd" | "put", Uint8Array>>;

const ofKey = (key: Uint8Array, put: Uint8Array = emptyBytes): Subject => ({ key, rangeEnd: emptyBytes, put });
const ofRange = (range: Uint8Array): Subject => ({ ...ofKey(fieldAt(range, 1)), rangeEnd: fieldAt(range, 2) });

function subjectOf({ path, namesKeys }: ServedMethod, { request, response }: Sample): Subject {
  // WatchResponse.events, Event.kv, KeyValue.key
  if (path === "/etcdserverpb.Watch/Watch") return ofKey(fieldAt(response, 11, 2, 1));
  if (!namesKeys) return ofKey(emptyBytes);
  if (path.endsWith("/Put")) return ofKey(fieldAt(request, 1), request);
  if (!path.endsWith("/Txn")) return ofRange(request);
  const operations = [...fieldsOf(request, 2), ...fieldsOf(request, 3)];
  const [put = emptyBytes] = operations.flatMap((operation) => fieldsOf(operation, 2));
  const [first = emptyBytes] = operations;
  // The put, or else a range, a deletion or a comparison.
  const subjects = [ofKey(fieldAt(put, 1)), ofRange(fieldAt(first, 1)), ofRange(fieldAt(first, 3))];
  return { ...(subjects.find(({ key }) => key.length > 0) ?? ofKey(fieldAt(request, 1, 3))), put };
}

function firstToExpire(certificates: readonly LoadCertificate[]): LoadCertificate[] {
  const distinct = new Map(certificates.map((each) => [`${each.expiresMs} ${each.address} ${each.name}`, each]));
  return [...distinct.values()].sort((a, b) => a.expiresMs - b.expiresMs).slice(0, certificatesMax);
}
