import { join } from "node:path";

/** A kind of engine that `npm run test:engines` can start. */
export interface EngineKind {
  /** The programs that it needs, each with its Debian package. */
  readonly needs: Readonly<Record<string, string>>;
  /** Whether the engine and orch run as an ordinary user. */
  readonly isRootless: boolean;
  /** Returns the command that starts the engine. Null if the tests start their own engines. */
  readonly command: ((folder: string, host: string) => readonly string[]) | null;
  readonly files: readonly string[];
}

const FILES = ["driver", "keys", "stack"].map((name) => `test/engines/${name}.test.ts`);
/** A rootless engine cannot reach the registry of this test, which listens on the loopback. */
const WITH_PULLS = [...FILES, "test/engines/disk.test.ts"];
const DOCKER = { dockerd: "docker.io" };

function dockerd(folder: string, host: string): readonly string[] {
  return ["dockerd", "--data-root", join(folder, "data"), "-H", host];
}

function rootlessDockerd(folder: string, host: string): readonly string[] {
  const network = ["--net=slirp4netns", "--port-driver=builtin"];
  const mounts = ["--copy-up=/etc", "--copy-up=/run", "--propagation=rslave"];
  return ["rootlesskit", ...network, ...mounts, ...dockerd(folder, host)];
}

function podman(folder: string, host: string): readonly string[] {
  const withoutSystemd = ["--cgroup-manager=cgroupfs", "--events-backend=file"];
  const flags = ["--root", join(folder, "data"), "--runtime=runc", ...withoutSystemd];
  return ["podman", ...flags, "system", "service", "--time=0", host];
}

export const KINDS: Readonly<Record<string, EngineKind>> = {
  docker: { needs: DOCKER, isRootless: false, command: dockerd, files: WITH_PULLS },
  rootless: {
    needs: {
      ...DOCKER,
      rootlesskit: "rootlesskit",
      slirp4netns: "slirp4netns",
      newuidmap: "uidmap",
    },
    isRootless: true,
    command: rootlessDockerd,
    files: FILES,
  },
  podman: {
    needs: {
      podman: "podman",
      runc: "runc",
      "/usr/lib/podman/netavark": "netavark",
      "/usr/lib/podman/aardvark-dns": "aardvark-dns",
    },
    isRootless: false,
    command: podman,
    files: WITH_PULLS,
  },
  upgrade: {
    needs: DOCKER,
    isRootless: false,
    command: null,
    files: ["test/engines/upgrade.test.ts"],
  },
};
