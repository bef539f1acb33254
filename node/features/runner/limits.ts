import { existsSync, statfsSync } from "node:fs";
import { glob, mkdir, rm, stat, writeFile } from "node:fs/promises";
import { freemem } from "node:os";
import { join } from "node:path";
import type { RunnerSettings } from "../../../contract/runner.ts";
import { outputOf, runProgram } from "../../../io/programs.ts";
import { fault, messageOf, OrchError, orNull } from "../../../lib/errors.ts";
import { CACHE_IMAGE } from "../../../state/services/image.ts";

/* Keeps builds from starving a node of processor time, memory and disk. */

const GIB = 2 ** 30;
const CGROUP = "orch-build";
const CGROUPS = "/sys/fs/cgroup";
/** The share of the available memory that a build may take. */
const MEMORY_SHARE = 0.75;
/** A tenth of a task's weight, in the units of each version of cgroups. */
const WEIGHT = { v1: 102, v2: 10 } as const;
const MAX_PROCESSES = 8_192;
const CACHE = { bytes: 20 * GIB, share: 0.1, images: 10, checkoutMs: 14 * 86_400_000 } as const;
/** A build ends when a disk has less than both of these free. */
const RESERVE = { bytes: 2 * GIB, share: 0.1 } as const;
const DISK_POLL_MS = 500;
const DOCKER_MS = 120_000;

/** BuildKit has no flags for limits, but runs its steps in a cgroup that it is given. */
export async function limitBuilds(warn: (line: string) => void): Promise<RunnerSettings["limits"]> {
  const bytes = Math.floor((freemem() * MEMORY_SHARE) / 2 ** 20) * 2 ** 20;
  const classic = [`--cpu-shares=${WEIGHT.v1}`, `--memory=${bytes}`];
  const settings = existsSync(join(CGROUPS, "cgroup.controllers"))
    ? {
        "cgroup.subtree_control": "+cpu +memory +pids",
        [`${CGROUP}/cpu.weight`]: WEIGHT.v2,
        [`${CGROUP}/memory.max`]: bytes,
        [`${CGROUP}/pids.max`]: MAX_PROCESSES,
      }
    : {
        [`cpu/${CGROUP}/cpu.shares`]: WEIGHT.v1,
        [`memory/${CGROUP}/memory.limit_in_bytes`]: bytes,
        [`pids/${CGROUP}/pids.max`]: MAX_PROCESSES,
      };
  try {
    for (const [path, value] of Object.entries(settings)) {
      await mkdir(join(CGROUPS, path, ".."), { recursive: true });
      await writeFile(join(CGROUPS, path), String(value));
    }
    return { classic, buildx: [`--cgroup-parent=${CGROUP}`] };
  } catch (error) {
    if (process.getuid?.() === 0) throw error;
    warn(`Warning: a node without root cannot limit a build (${messageOf(error)})`);
    return { classic: [], buildx: [] };
  }
}

async function engineFolder(env: NodeJS.ProcessEnv): Promise<string> {
  const words = ["info", "--format={{.DockerRootDir}}"];
  const { stdout, stderr, end } = await runProgram("docker", words, { env, limitMs: DOCKER_MS });
  if (end === 0) return stdout.trim();
  const message = `The builder's docker command does not work: ${stderr.trim()}`;
  throw new OrchError(fault("engine-unavailable", message, ""));
}

/** The engine's folder of each DOCKER_HOST. Asking for it takes as long as a small build's step. */
const engineFolders = new Map<string | undefined, string>();

async function foldersOf(own: string, env: NodeJS.ProcessEnv): Promise<readonly string[]> {
  const folder = engineFolders.get(env["DOCKER_HOST"]) ?? (await engineFolder(env));
  engineFolders.set(env["DOCKER_HOST"], folder);
  return [folder, own].filter((each) => existsSync(each));
}

/** The signal aborts before a build fills the disk of the node or of its engine. */
export async function watchDisks(
  own: string,
  env: NodeJS.ProcessEnv,
): Promise<Disposable & { readonly signal: AbortSignal }> {
  const [folders, full] = [await foldersOf(own, env), new AbortController()];
  const check = (): void => {
    const folder = folders.find(isNearlyFull);
    const message = `The build has ended, because the builder's disk of ${folder} is almost full`;
    if (folder !== undefined) full.abort(new OrchError(fault("data-unwritable", message, "")));
  };
  check();
  const timer = setInterval(check, DISK_POLL_MS);
  return { signal: full.signal, [Symbol.dispose]: () => clearInterval(timer) };
}

function isNearlyFull(folder: string): boolean {
  // A disk that cannot be read counts as full.
  const { bavail = 0, blocks = 1, bsize = 1 } = orNull(() => statfsSync(folder)) ?? {};
  return bavail * bsize < Math.min(RESERVE.bytes, blocks * bsize * RESERVE.share);
}

/** Deletes the oldest of what builds have left: images, BuildKit's cache and checkouts. */
export async function trimCaches(own: string, env: NodeJS.ProcessEnv): Promise<void> {
  const docker = (...words: string[]): Promise<string> =>
    outputOf("docker", words, { env, limitMs: DOCKER_MS });
  const folders = await foldersOf(own, env);
  const isFull = folders.some(isNearlyFull);
  // Docker lists the newest first.
  const tags = await docker("image", "ls", "--format={{.Repository}}:{{.Tag}}", CACHE_IMAGE);
  const old = tags
    .split("\n")
    .filter(Boolean)
    .slice(isFull ? 0 : CACHE.images);
  if (old.length > 0)
    await runProgram("docker", ["image", "rm", ...old], { env, limitMs: DOCKER_MS });
  const { blocks, bsize } = statfsSync(folders[0] ?? own);
  const bytes = isFull ? 0 : Math.floor(Math.min(CACHE.bytes, blocks * bsize * CACHE.share));
  await docker("builder", "prune", "--force", "--all", `--keep-storage=${bytes}`);
  for await (const checkout of glob(join(own, "checkouts", "*")))
    if (isFull || Date.now() - (await stat(checkout)).mtimeMs > CACHE.checkoutMs)
      await rm(checkout, { recursive: true, force: true });
}
