/** Helpers to run a real etcd and etcd-ts side by side, with the same names and advertised URLs. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { hangMs, Member, optionsWithFixedIds, temporaryDir, waitForStorageVersion } from "../support/index.js";

/** The output and exit code of a program. */
export interface ProgramResult {
  readonly stdout: string;
  readonly stderr: string;
  readonly code: number;
}

/** Environment for etcdctl. It raises the default timeout of 5 s, which is meant for interactive use. */
export const programEnv: NodeJS.ProcessEnv = {
  PATH: process.env["PATH"] ?? "",
  ETCDCTL_COMMAND_TIMEOUT: `${hangMs}ms`,
  ETCDCTL_DIAL_TIMEOUT: `${hangMs}ms`,
};

/** Runs a program to completion with `stdin` as its input. Stops it if it is silent for `hangMs`. */
export const runProgram = (
  program: string,
  args: readonly string[],
  options: { stdin?: string; env?: NodeJS.ProcessEnv; cwd?: string } = {},
): Promise<ProgramResult> =>
  new Promise((resolve, reject) => {
    const child = execFile(
      program,
      args,
      { env: options.env ?? programEnv, cwd: options.cwd, maxBuffer: 64 << 20 },
      (error, stdout, stderr) => {
        clearTimeout(silence);
        if (error !== null && typeof error.code !== "number") reject(error);
        else resolve({ stdout, stderr, code: error === null ? 0 : Number(error.code) });
      },
    );
    const silence = setTimeout(() => {
      // A child of the program could keep the pipes open.
      for (const stream of [child.stdout, child.stderr]) stream?.destroy();
      child.kill();
    }, hangMs);
    for (const stream of [child.stdout, child.stderr]) stream?.on("data", () => silence.refresh());
    // The program may exit before it reads its input.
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

/** Starts both servers with the same additional flags. `stop` kills them and removes their data directories. */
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
