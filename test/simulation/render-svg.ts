/**
 * Renders a run's trace as an SVG: one lane per member, time from left to right, messages as lines, and markers for
 * crashes, faults, leaders and client calls. Idle periods are compressed.
 */
import type { Message } from "../../src/raft/index.js";
import type { Scenario } from "./scenario.js";
import type { Note, Trace, TracedCall, TracedMessage } from "./trace.js";

const laneHeight = 130;
const left = 70;
const top = 100;
/** Minimum distance between two time labels, in pixels. */
const tickGap = 90;
/** Maximum distance between two consecutive events, in pixels. */
const gapMax = 46;
const pixelsPerMs = 3;
/** Maximum number of messages shown, so that a viewer can still open the SVG. The most recent ones are kept. */
const messagesMax = 4000;

const colors: Readonly<Record<Message["kind"], string>> = {
  append: "#1f6feb",
  acknowledgment: "#79b8ff",
  rejection: "#cf222e",
  voteRequest: "#d29922",
  voteResponse: "#e3b341",
  heartbeat: "#c8ccd1",
  heartbeatResponse: "#dfe2e5",
  snapshot: "#8250df",
  readRequest: "#1a7f37",
  readResponse: "#57ab5a",
  proposal: "#0a7ea4",
  timeoutNow: "#bf3989",
  transferRequest: "#e85aad",
};

/** Width of the color legend, in pixels. */
const legendWidth = 1350;

const escaped = (text: string): string =>
  text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;").replaceAll('"', "&quot;");

/** Maps times to x coordinates, separating events that are close together and compressing idle periods. */
class Axis {
  readonly #times: readonly number[];
  readonly #positions: number[] = [];

  constructor(times: readonly number[]) {
    this.#times = [...new Set(times)].sort((a, b) => a - b);
    let x = left;
    this.#times.forEach((time, i) => {
      if (i > 0) x += Math.min(gapMax, 4 + (time - this.#times[i - 1]!) * pixelsPerMs);
      this.#positions.push(x);
    });
  }

  get end(): number {
    return (this.#positions.at(-1) ?? left) + 20;
  }

  /** Returns the times to label and their x coordinates. */
  ticks(): { readonly time: number; readonly x: number }[] {
    const ticks: { readonly time: number; readonly x: number }[] = [];
    this.#times.forEach((time, i) => {
      const x = this.#positions[i]!;
      if (x >= (ticks.at(-1)?.x ?? -tickGap) + tickGap) ticks.push({ time, x });
    });
    return ticks;
  }

  at(time: number): number {
    let lo = 0;
    let hi = this.#times.length - 1;
    while (lo < hi) {
      const middle = (lo + hi) >>> 1;
      if (this.#times[middle]! < time) lo = middle + 1;
      else hi = middle;
    }
    return this.#positions[lo] ?? left;
  }
}

class SvgRenderer {
  readonly #trace: Trace;
  readonly #lanes: readonly string[];
  readonly #messages: readonly TracedMessage[];
  readonly #axis: Axis;
  readonly #parts: string[] = [];

  constructor(scenario: Scenario, trace: Trace) {
    this.#trace = trace;
    this.#lanes = [
      ...new Set([...trace.notes.flatMap(({ member }) => member ?? []), ...trace.calls.map(({ member }) => member)]),
    ].sort();
    this.#messages = trace.messages.slice(-messagesMax);
    const first = this.#messages[0]?.sentMs ?? 0;
    const notes = trace.notes.map(({ atMs }) => atMs);
    const calls = trace.calls.flatMap(({ beginMs, endMs }) => [beginMs, endMs]);
    const messages = this.#messages.flatMap(({ sentMs, arrivedMs }) => [sentMs, arrivedMs]);
    this.#axis = new Axis([...notes, ...calls, ...messages].filter((time) => time >= first || messages.length === 0));
    this.#title(scenario);
  }

  #y(lane: string): number {
    return top + laneHeight * (this.#lanes.indexOf(lane) + 0.4);
  }

  #title(scenario: Scenario): void {
    const { seed, members, faults, operations } = scenario;
    const end = this.#trace.notes.findLast(({ kind }) => kind === "end");
    const what = `seed ${seed}, ${members} members, ${faults.length} faults, ${operations.length} operations`;
    this.#parts.push(`<text x="10" y="20" font-size="14">${escaped(what)}</text>`);
    this.#parts.push(
      `<text x="10" y="40" font-size="14" fill="#cf222e">${escaped((end?.text ?? "").slice(0, 300))}</text>`,
    );
  }

  /** Draws the legend of message colors. */
  #legend(): void {
    let x = 10;
    for (const [name, color] of Object.entries(colors)) {
      this.#parts.push(`<rect x="${x}" y="50" width="14" height="4" fill="${color}"/>`);
      this.#parts.push(`<text x="${x + 18}" y="56" fill="#57606a">${name}</text>`);
      x += 34 + name.length * 6;
    }
  }

  #ticks(bottom: number): void {
    for (const { time, x } of this.#axis.ticks()) {
      this.#parts.push(`<line x1="${x}" y1="${bottom - 22}" x2="${x}" y2="${bottom - 17}" stroke="#8c959f"/>`);
      this.#parts.push(`<text x="${x}" y="${bottom - 6}" fill="#57606a">${time.toFixed(1)} ms</text>`);
    }
  }

  draw(): string {
    const width = Math.ceil(Math.max(this.#axis.end, legendWidth));
    const height = top + laneHeight * this.#lanes.length;
    this.#legend();
    this.#ticks(height);
    for (const lane of this.#lanes) this.#lane(lane);
    for (const message of this.#messages) this.#message(message);
    for (const call of this.#trace.calls) this.#call(call);
    for (const note of this.#trace.notes) this.#note(note);
    return (
      `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" ` +
      `font-family="monospace" font-size="10"><rect width="100%" height="100%" fill="#fff"/>\n${this.#parts.join("\n")}\n</svg>\n`
    );
  }

  /** Draws a member's lane: a line while it is running, and a thick line while it is leader. */
  #lane(lane: string): void {
    const y = this.#y(lane);
    this.#parts.push(`<text x="10" y="${y + 4}" font-size="14">${lane}</text>`);
    let up: number | null = null;
    let leads: { readonly x: number; readonly term: string } | null = null;
    const endLead = (x: number): void => {
      if (leads !== null) this.#leader(leads, x, y);
      leads = null;
    };
    const endUp = (x: number): void => {
      endLead(x);
      if (up !== null) this.#parts.push(`<line x1="${up}" y1="${y}" x2="${x}" y2="${y}" stroke="#57606a"/>`);
      up = null;
    };
    for (const { member, kind, atMs, text } of this.#trace.notes) {
      if (member !== lane) continue;
      const x = this.#axis.at(atMs);
      if (kind === "start") up = x;
      else if (kind === "leader") leads = { x, term: text };
      else if (kind === "follower") endLead(x);
      else if (kind !== "fault") endUp(x);
    }
    endUp(this.#axis.end);
  }

  #leader({ x, term }: { readonly x: number; readonly term: string }, end: number, y: number): void {
    this.#parts.push(
      `<line x1="${x}" y1="${y}" x2="${end}" y2="${y}" stroke="#2da44e" stroke-width="5"><title>leads in term ${term}</title></line>`,
    );
    this.#parts.push(`<text x="${x}" y="${y - 6}" fill="#1a7f37">term ${term}</text>`);
  }

  #message({ from, to, message, sentMs, arrivedMs, arrived }: TracedMessage): void {
    const color = colors[message.kind];
    const [x1, y1, x2, y2] = [this.#axis.at(sentMs), this.#y(from), this.#axis.at(arrivedMs), this.#y(to)];
    const what = `${describeMessage(message)} at ${sentMs.toFixed(1)} ms`;
    const style = arrived ? "" : ' stroke-dasharray="3 3"';
    this.#parts.push(
      `<line x1="${x1}" y1="${y1}" x2="${x2}" y2="${y2}" stroke="${color}"${style}><title>${what}${arrived ? "" : ", lost"}</title></line>`,
    );
    if (arrived) this.#parts.push(`<circle cx="${x2}" cy="${y2}" r="1.5" fill="${color}"/>`);
  }

  #call({ member, text, beginMs, endMs, outcome }: TracedCall): void {
    const [x, end, y] = [this.#axis.at(beginMs), this.#axis.at(endMs), this.#y(member) + 14];
    const fill = { ok: "#ddf4ff", refused: "#eaeef2", unknown: "#fff1e5" }[outcome];
    this.#parts.push(
      `<rect x="${x}" y="${y}" width="${Math.max(3, end - x)}" height="12" fill="${fill}" stroke="#8c959f"><title>${escaped(text)}, ${beginMs.toFixed(1)} to ${endMs.toFixed(1)} ms</title></rect>`,
    );
  }

  #note({ atMs, member, kind, text }: Note): void {
    const x = this.#axis.at(atMs);
    if (member === null) {
      this.#parts.push(
        `<line x1="${x}" y1="${top - 10}" x2="${x}" y2="100%" stroke="#d0d7de" stroke-dasharray="2 4"/>`,
      );
      this.#parts.push(
        `<text x="${x}" y="${top - 2}" fill="#57606a">${escaped(kind === "fault" ? shortFault(text) : kind)}<title>${escaped(text)}</title></text>`,
      );
      return;
    }
    const y = this.#y(member);
    if (kind === "crash" || kind === "exit" || kind === "refuse" || kind === "removed" || kind === "stop") {
      const d = `M${x - 5} ${y - 5}l10 10m0 -10l-10 10`;
      this.#parts.push(
        `<path d="${d}" stroke="#cf222e" stroke-width="2"><title>${kind} ${escaped(text)} at ${atMs.toFixed(1)} ms</title></path>`,
      );
    } else if (kind === "start") {
      this.#parts.push(
        `<circle cx="${x}" cy="${y}" r="4" fill="#fff" stroke="#57606a"><title>starts at ${atMs.toFixed(1)} ms</title></circle>`,
      );
    } else if (kind === "fault") {
      this.#parts.push(`<line x1="${x}" y1="${y - 16}" x2="${x}" y2="${y}" stroke="#cf222e"/>`);
      this.#parts.push(
        `<text x="${x}" y="${y - 18}" fill="#cf222e">${escaped(shortFault(text))}<title>${escaped(text)}</title></text>`,
      );
    }
  }
}

/** Returns a message's kind, its numbers, the flags that are set, and the number of its entries. */
function describeMessage(message: Message): string {
  const fields = Object.entries(message).flatMap(([name, value]) => {
    if (typeof value === "number") return `${name} ${value}`;
    return value === true ? name : [];
  });
  if ("entries" in message) fields.push(`+${message.entries.reduce((sum, { count }) => sum + count, 0)}`);
  if ("snapshot" in message) fields.push(`index ${message.snapshot.index}`);
  return [message.kind, ...fields].join(" ");
}

function shortFault(text: string): string {
  const kind = /"kind":"(\w+)"/.exec(text)?.[1] ?? text;
  const point = /"point":"(\w+)"/.exec(text)?.[1];
  return point === undefined ? kind : `${kind} ${point}`;
}

/** Returns the trace as SVG text. */
export function renderSvg(scenario: Scenario, trace: Trace): string {
  return new SvgRenderer(scenario, trace).draw();
}
