import { readFile, realpath, statfs } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { codeOf } from "../../lib/errors.ts";
import { dataHome } from "../../state/tasks/volume.ts";

/** The folder with the homes of all jobs. */
export const HOMES: string = resolve(dataHome(""));

const SYSTEM_PATHS = [
  /^\/(?:etc|home|media|mnt|opt|root|run|srv|tmp|usr|var)?$/u,
  /^\/(?:usr\/)?(?:bin|boot|dev|lib|lib32|lib64|libexec|proc|sbin|sys)(?:\/|$)/u,
  /^\/usr\/(?:include|local|local\/s?bin|local\/lib|share|src)$/u,
  /^\/var\/(?:cache|lib|log|spool|tmp|lib\/(?:docker|docker\/volumes|orch-data))$/u,
  /^\/var\/lib\/(?:containerd|dpkg|orch|rpm|systemd)(?:\/|$)/u,
  /^\/etc\/(?:fstab|group|hostname|hosts|machine-id|passwd|resolv\.conf|shadow|sudoers)$/u,
  /^\/(?:etc\/(?:docker|pam\.d|ssh|systemd)|root\/\.ssh|usr\/share\/zoneinfo)(?:\/|$)/u,
];

/** The types of NFS, SMB, CIFS, SMB2, Ceph, GFS2, OCFS2, Lustre, 9P and FUSE, as in GlusterFS. */
const NETWORK_TYPES: ReadonlySet<number> = new Set([
  0x6969, 0x517b, 0xff534d42, 0xfe534d42, 0x00c36400, 0x01161970, 0x7461636f, 0x0bd00bd0,
  0x01021997, 0x65735546,
]);

/** A missing path would be created in the file system of its parent. */
export async function isNetworkPath(path: string): Promise<boolean> {
  try {
    const { type } = await statfs(path, { bigint: true });
    return NETWORK_TYPES.has(Number(BigInt.asUintN(32, type)));
  } catch (error) {
    return isMissing(error) && path !== "/" && isNetworkPath(dirname(path));
  }
}

export function isMissing(error: unknown): boolean {
  const code = codeOf(error);
  return code === "ENOENT" || code === "ENOTDIR";
}

/** Whether the machine itself depends on what is at this path. */
export function isSystemPath(path: string): boolean {
  return SYSTEM_PATHS.some((pattern) => pattern.test(path));
}

/** Whether `path` is `folder`, or lies below it. */
export function isWithin(path: string, folder: string): boolean {
  return folder === "/" || `${path}/`.startsWith(`${folder}/`);
}

/** Resolves the links in as much of the path as exists. */
export async function withoutLinks(path: string): Promise<string> {
  try {
    return await realpath(path);
  } catch (error) {
    if (!["ENOENT", "ENOTDIR", "ELOOP"].includes(codeOf(error) ?? "")) throw error;
    return join(await withoutLinks(dirname(path)), basename(path));
  }
}

export async function mountPoints(): Promise<readonly string[]> {
  const lines = (await readFile("/proc/self/mountinfo", "utf8")).split("\n");
  return lines.flatMap(
    (line) =>
      line
        .split(" ")[4]
        ?.replaceAll(/\\(\d{3})/gu, (_, octal: string) =>
          String.fromCodePoint(Number.parseInt(octal, 8)),
        ) ?? [],
  );
}

/** A rename works only within one mount, even if two mounts show the same file system. */
export function mountOf(path: string, points: readonly string[]): string {
  return path === "/" || points.includes(path) ? path : mountOf(dirname(path), points);
}
