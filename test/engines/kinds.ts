import { join } from "node:path";
import type { Program } from "../needs/programs.ts";

/** A kind of engine that `npm run test:engines` can start. */
export interface EngineKind {
  readonly needs: readonly Program[];
  /** Whether the engine and orch run as an ordinary user. */
  readonly isRootless: boolean;
  /** Returns the command that starts the engine. Null if the tests start their own engines. */
  readonly command: ((folder: string, host: string) => readonly string[]) | null;
  readonly files: readonly string[];
}

const FILES = ["driver", "keys", "stack"].map((name) => `test/engines/${name}.test.ts`);
/** A rootless engine cannot reach the registry of this test, which listens on the loopback. */
const WITH_PULLS = [...FILES, "test/engines/disk.test.ts"];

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
  docker: { needs: ["dockerd"], isRootless: false, command: dockerd, files: WITH_PULLS },
  rootless: {
    needs: ["dockerd", "rootlesskit", "slirp4netns", "newuidmap"],
    isRootless: true,
    command: rootlessDockerd,
    files: FILES,
  },
  podman: {
    needs: ["podman", "runc", "/usr/lib/podman/netavark", "/usr/lib/podman/aardvark-dns"],
    isRootless: false,
    command: podman,
    files: WITH_PULLS,
  },
  upgrade: {
    needs: ["dockerd"],
    isRootless: false,
    command: null,
    files: ["test/engines/upgrade.test.ts"],
  },
};
