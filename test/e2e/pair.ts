/** The real etcd and ours side by side, with the same names and URLs to the outside. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { hangMs, Member, optionsWithFixedIds, temporaryDir, waitForStorageVersion } from "../support/index.js";

/** What a program printed and how it ended. */
export interface ProgramResult {
  readonly stdout: string;
  readonly stderr: string;
  readonly code: number;
}

/** What etcdctl is run with: its own limit of 5 s is for people who wait. */
export const programEnv: NodeJS.ProcessEnv = {
  PATH: process.env["PATH"] ?? "",
  ETCDCTL_COMMAND_TIMEOUT: `${hangMs}ms`,
  ETCDCTL_DIAL_TIMEOUT: `${hangMs}ms`,
};

/** Runs a program to its end with `stdin` as input. */
export const runProgram = (
  program: string,
  args: readonly string[],
  options: { stdin?: string; env?: NodeJS.ProcessEnv } = {},
): Promise<ProgramResult> =>
  new Promise((resolve, reject) => {
    const child = execFile(
      program,
      args,
      { env: options.env ?? programEnv, timeout: hangMs, maxBuffer: 64 << 20 },
      (error, stdout, stderr) => {
        if (error !== null && typeof error.code !== "number") reject(error);
        else resolve({ stdout, stderr, code: error === null ? 0 : Number(error.code) });
      },
    );
    // A program may end before it reads.
    child.stdin?.on("error", () => {});
    child.stdin?.end(options.stdin ?? "");
  });

/** A started member of a pair. */
export interface PairMember {
  readonly name: "etcd" | "ours";
  readonly member: Member;
  readonly endpoint: string;
}

export const startMember = async (
  name: "etcd" | "ours",
  command: readonly string[],
  dataDir: string,
  flags: readonly string[],
): Promise<PairMember> => {
  const member = await Member.start(await optionsWithFixedIds(command, dataDir, flags));
  await waitForStorageVersion(member.port);
  return { name, member, endpoint: `127.0.0.1:${member.port}` };
};

/** Starts both with the same further flags; `stop` ends them and removes their folders. */
export const startPair = async (
  etcd: string,
  ours: readonly string[],
  flags: readonly string[] = [],
): Promise<{ etcd: PairMember; ours: PairMember; stop: () => Promise<void> }> => {
  const dir = await temporaryDir();
  const etcdMember = await startMember("etcd", [etcd], join(dir.path, "etcd"), flags);
  const ourMember = await startMember("ours", ours, join(dir.path, "ours"), flags);
  const stop = async (): Promise<void> => {
    await etcdMember.member.kill();
    await ourMember.member.kill();
    await dir.remove();
  };
  return { etcd: etcdMember, ours: ourMember, stop };
};
