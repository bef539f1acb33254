import { readdirSync, writeFileSync } from "node:fs";
import { readFileText } from "../../../io/files.ts";
import { orNull } from "../../../lib/errors.ts";

/* Freezes and thaws a container in the kernel, without its engine. */

export interface FreezerFile {
  readonly path: string;
  readonly frozen: string;
  readonly thawed: string;
}

/** `cgroups` is the text of /proc/PID/cgroup. Null if the process is not in Docker's container. */
export function freezerFile(cgroups: string, containerId: string): FreezerFile | null {
  const [, first] = /^\d+:freezer:(.*)$/mu.exec(cgroups) ?? [];
  const names = (first ?? /^0::(.*)$/mu.exec(cgroups)?.[1] ?? "").split("/");
  // A container may have cgroups of its own below this one.
  const at = names.findIndex((name) => [containerId, `docker-${containerId}.scope`].includes(name));
  if (at === -1) return null;
  const group = names.slice(0, at + 1).join("/");
  return first === undefined
    ? { path: `/sys/fs/cgroup${group}/cgroup.freeze`, frozen: "1", thawed: "0" }
    : { path: `/sys/fs/cgroup/freezer${group}/freezer.state`, frozen: "FROZEN", thawed: "THAWED" };
}

/** Does nothing if the container has no process here, or the node may not write its cgroup. */
export function setFreezer(containerId: string, state: "frozen" | "thawed"): void {
  for (const pid of readdirSync("/proc").filter((name) => /^\d+$/u.test(name))) {
    const file = freezerFile(readFileText(`/proc/${pid}/cgroup`) ?? "", containerId);
    if (file !== null) return void orNull(() => writeFileSync(file.path, file[state]));
  }
}
