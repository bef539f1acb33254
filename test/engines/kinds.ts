import { join } from "node:path";
import { type DockerKind, dockerdOf } from "../fixtures/dockerd.ts";
import type { Program } from "../needs/programs.ts";

/** A kind of engine that `npm run test:engines` can start. */
export interface EngineKind {
  readonly needs: readonly Program[];
  /** Set if the tests need the newest Docker of Debian. */
  readonly isNewest?: true;
  /** Whether the engine and orch run as an ordinary user. */
  readonly isRootless: boolean;
  /** Returns the command that starts the engine. Null if the tests start their own engines. */
  readonly command: ((folder: string, host: string) => readonly string[]) | null;
  readonly files: readonly string[];
}

const FILES = ["driver", "keys", "stack"].map((name) => `test/engines/${name}.test.ts`);
/** A rootless engine cannot reach a registry on the loopback, and cannot set limits here. */
const AS_ROOT = [
  ...FILES,
  "test/engines/disk.test.ts",
  "runtime/docker/compose-keys.system.test.ts",
];

function dockerd(kind: DockerKind, folder: string, host: string): readonly string[] {
  return [...dockerdOf(kind), "--data-root", join(folder, "data"), "-H", host];
}

function docker(kind: DockerKind): EngineKind {
  const command = (folder: string, host: string): readonly string[] => dockerd(kind, folder, host);
  return { needs: ["dockerd", "docker-registry"], isRootless: false, command, files: AS_ROOT };
}

function withOwnEngines(name: string): EngineKind {
  const files = [`test/engines/${name}.test.ts`];
  return { needs: ["dockerd"], isNewest: true, isRootless: false, command: null, files };
}

function rootlessDockerd(folder: string, host: string): readonly string[] {
  const network = ["--net=slirp4netns", "--port-driver=builtin"];
  const mounts = ["--copy-up=/etc", "--copy-up=/run", "--propagation=rslave"];
  return ["rootlesskit", ...network, ...mounts, ...dockerd("installed", folder, host)];
}

function podman(folder: string, host: string): readonly string[] {
  const withoutSystemd = ["--cgroup-manager=cgroupfs", "--events-backend=file"];
  const flags = ["--root", join(folder, "data"), "--runtime=runc", ...withoutSystemd];
  return ["podman", ...flags, "system", "service", "--time=0", host];
}

export const KINDS: Readonly<Record<string, EngineKind>> = {
  docker: docker("installed"),
  newest: { ...docker("newest"), isNewest: true },
  "newest-containerd": { ...docker("newest-containerd"), isNewest: true },
  rootless: {
    needs: ["dockerd", "rootlesskit", "slirp4netns", "newuidmap"],
    isRootless: true,
    command: rootlessDockerd,
    files: FILES,
  },
  podman: {
    needs: [
      "podman",
      "runc",
      "catatonit",
      "/usr/lib/podman/netavark",
      "/usr/lib/podman/aardvark-dns",
      "docker-registry",
    ],
    isRootless: false,
    command: podman,
    files: AS_ROOT,
  },
  upgrade: withOwnEngines("upgrade"),
  mixed: withOwnEngines("mixed"),
};
