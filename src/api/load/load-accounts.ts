/**
 * Attributes this member's load to clients, prefixes and keys (--load-accounting). It works on samples, so its cost does
 * not grow with the request rate, and an ordinary call never reaches it.
 *
 * Thread: main. Every table has a fixed bound, except for one entry per open watch stream or connection.
 */
import { type CallBatchReader, CallKind, MetadataTag } from "../../platform/native/index.js";
import { emptyBytes, type LoadCertificate, type LoadResponseInit } from "../../proto/index.js";
import { servedMethods } from "../grpc/methods.js";
import { LeaseOwners } from "./lease-owners.js";
import { Ranking, type Source } from "./ranking.js";
import { decodeSample, fieldAt, headBytes, Sampler, varintOf } from "./sample.js";
import { noSubject, subjectOfKey, subjectsOf, type Subject } from "./subjects.js";

/** Recent totals cover the current period and the previous one. */
const periodMs = 30_000;
const nameLengthMax = 128;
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
    const { request, response, puts } = subjectsOf(method, sample);
    const source = this.#sourceOf(record);
    const { rankings } = this.#currentPeriod();
    const add = (measure: (typeof measures)[number], subject: Subject, amount: number, keyAmount = amount): void =>
      rankings.get(measure)!.add(source, subject, sample.weight * amount, sample.weight * keyAmount);
    add("requests", request, sample.requests);
    add("bytes-returned", response, sample.responseBytes);
    add("keys-scanned", response, sample.keys);
    // The part of a transaction that the sample lacks counts toward the prefixes of the other part, but not its keys.
    const putBytes = puts.reduce((sum, { bytes }) => sum + bytes, 0);
    const knownBytes = Math.min(sample.requestBytes, Math.max(sample.request.length, putBytes));
    for (const put of puts) {
      const share = put.bytes / (putBytes || 1);
      add("bytes-written", put, share * sample.requestBytes, share * knownBytes);
      if (put.hasLease) add("leased-puts", put, 1);
    }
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
    this.#currentPeriod().rankings.get("watches-created")!.add(stream.source, subjectOfKey(key, true), weight);
  }

  report(): LoadResponseInit {
    this.#currentPeriod();
    const periods = this.#periods;
    const watches = new Ranking();
    for (const stream of this.#watchStreams.values()) watches.add(stream.source, noSubject, stream.watches);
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

function firstToExpire(certificates: readonly LoadCertificate[]): LoadCertificate[] {
  const distinct = new Map(certificates.map((each) => [`${each.expiresMs} ${each.address} ${each.name}`, each]));
  return [...distinct.values()].sort((a, b) => a.expiresMs - b.expiresMs).slice(0, certificatesMax);
}
