/** Tests data directories on file systems that report no size. Mounting them needs root. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { base64, callAt, Member, optionsWithFixedIds, ourCommand, temporaryDir } from "../support/index.js";

for (const [type, mountOptions] of [
  ["tmpfs", "size=0,mode=700"],
  ["ramfs", "mode=700"],
] as const) {
  test(`a member on ${type} (${mountOptions}) accepts writes, defragments and restarts`, async (t) => {
    const directory = await temporaryDir();
    let member: Member | undefined;
    t.after(async () => {
      await member?.kill();
      spawnSync("umount", ["-l", directory.path]);
      await directory.remove();
    });
    if (spawnSync("mount", ["-t", type, "-o", mountOptions, "none", directory.path]).status !== 0)
      return t.skip(`cannot mount a ${type}`);
    const options = await optionsWithFixedIds(ourCommand(), join(directory.path, "data"));
    member = await Member.start(options);
    await callAt(member.port, "KV/Put", { key: base64("a") });
    await callAt(member.port, "Maintenance/Defragment", {});
    await callAt(member.port, "KV/Put", { key: base64("b") });
    await member.kill();
    member = await Member.start(options);
    assert.equal((await callAt(member.port, "KV/Range", { key: base64("a"), range_end: base64("c") }))["count"], "2");
  });
}
