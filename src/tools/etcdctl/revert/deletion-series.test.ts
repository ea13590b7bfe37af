import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../../../platform/base/index.js";
import { SeriesFinder, type Series } from "./deletion-series.js";

/** Each revision, from 1, is a list of keys with a sign: "+" creates, "=" updates and "-" deletes. */
function seriesOf(revisions: readonly string[]): Series[] {
  const found: Series[] = [];
  const finder = new SeriesFinder("", (series) => found.push(series));
  for (const [i, writes] of revisions.entries())
    for (const write of writes.match(/\S+/g) ?? [])
      finder.add(write.slice(1), { modRevision: i + 1, version: write[0] === "+" ? 1 : 2, isDelete: write[0] === "-" });
  finder.end();
  return found;
}

function largestOf(...revisions: readonly string[][]): string {
  const { keys, firstRevision, commonPrefix, hasPuts } = seriesOf(revisions.flat()).sort((a, b) => b.keys - a.keys)[0]!;
  return `${keys} from ${firstRevision} in "${commonPrefix}"${hasPuts ? " with puts" : ""}`;
}

const times = (count: number, writes: string): string[] =>
  Array.from({ length: count }, (_, i) => writes.replaceAll("#", String(i)).split(",")).flat();

test("an accident is one series, without the routine deletions around it", () => {
  const [routine, accident] = [times(100, "+jobs/#,+results/#,-jobs/#"), times(30, "-settings/#")];
  assert.equal(largestOf(routine, accident, routine), '30 from 301 in "settings/"');
  assert.equal(largestOf(routine, times(30, "-jobs/old#"), routine), '31 from 300 in "jobs/"');
  const interleaved = times(30, "+jobs/#,-settings/#,-jobs/#");
  assert.equal(largestOf(routine, interleaved), '30 from 302 in "settings/" with puts');
  // Nothing shows yet that the first job is routine.
  assert.equal(largestOf(interleaved), '31 from 2 in "" with puts');
  assert.equal(largestOf(times(30, "-users/a#,-users/b#,+users/c#,=users/d")), '60 from 1 in "users/" with puts');
  assert.equal(largestOf(times(20, "+results/#,-jobs/#"), accident), '30 from 41 in "settings/"');
  assert.equal(largestOf(["-settings/old"], times(50, ""), accident), '30 from 52 in "settings/"');
});

test("a series spans directories and equal batches, but a range deletion stays apart", () => {
  assert.equal(largestOf(times(30, "-user#/name,-user#/mail")), '60 from 1 in "user"');
  assert.equal(largestOf(times(30, "-a/x# -a/y#")), '60 from 1 in "a/"');
  assert.equal(largestOf(["-a/old", "-a/1 -a/2 -a/3", "-a/4 -a/5"]), '3 from 2 in "a/"');
});

test("each deletion is in one series, and a series without puts has none before its last revision", () => {
  const prng = new SeededPrng(1);
  for (let round = 0; round < 200; round++) {
    const write = (): string => `${"---+="[prng.below(5)]}${"abc"[prng.below(3)]}/${prng.below(100)}`;
    const revisions = Array.from({ length: 200 }, () => Array.from({ length: prng.below(3) }, write).join(" "));
    const found = seriesOf(revisions);
    assert.equal(
      found.reduce((sum, { keys }) => sum + keys, 0),
      revisions.join().split("-").length - 1,
    );
    for (const { firstRevision, lastRevision, hasPuts } of found)
      assert.equal(hasPuts, /[+=]/.test(revisions.slice(firstRevision - 1, lastRevision - 1).join()));
  }
});
