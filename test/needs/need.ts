import { accessSync, constants } from "node:fs";
import { attempt } from "../fixtures/switch.ts";
import { install, PACKAGES, pathOf, type Program } from "./programs.ts";

/** The machine lacks something that a test needs. The message says what, and how to get it. */
export class MissingNeed extends Error {
  override readonly name = "MissingNeed";
}

/**
 * Declares what a test needs. Call it in the test, in a hook or in a fixture. As root, it installs
 * missing programs. If something is still missing, it throws `MissingNeed`, and runner.ts leaves
 * out the test. In `beforeAll` it leaves out the group. Name rights before programs, so that
 * nothing is installed in vain.
 */
export function need(...needs: readonly Need[]): void {
  for (const each of needs) {
    if (met.has(each)) continue;
    if (isProgram(each)) needProgram(each);
    else ABILITIES[each]();
    met.add(each);
  }
}

/** Whether `need` succeeds. */
export function has(...needs: readonly Need[]): boolean {
  try {
    need(...needs);
    return true;
  } catch (error) {
    if (error instanceof MissingNeed) return false;
    throw error;
  }
}

export type Need = Program | Ability;
type Ability = "root" | "namespaces" | "networks" | "nat" | "cgroups" | "private-engine";

const met = new Set<Need>();
const PRIVILEGED = "Run the tests on a whole machine, or in a privileged container.";

const ABILITIES: Readonly<Record<Ability, () => void>> = {
  root: () => demand(process.getuid?.() === 0, "Needs root. Run the tests as root."),
  /** Namespaces of all kinds, and mounts. */
  namespaces: () => {
    need("root", "unshare");
    const works = attempt("unshare", "--net", "--uts", "--pid", "--fork", "--mount-proc", "true");
    demand(works, `Needs the right to make namespaces and mounts. ${PRIVILEGED}`);
  },
  /** Network namespaces with cables between them. */
  networks: () => {
    need("namespaces", "ip");
    const works = attempt("unshare", "--net", "ip", "link", "add", "type", "veth");
    demand(works, `Needs the right to make network devices. ${PRIVILEGED}`);
  },
  nat: () => {
    need("networks", "iptables", "sysctl");
    const rule = ["-w", "-t", "nat", "-A", "POSTROUTING", "-j", "MASQUERADE"];
    const works = attempt("unshare", "--net", "iptables", ...rule);
    demand(works, "Needs NAT in the kernel. Load the modules nft_chain_nat and xt_MASQUERADE.");
  },
  cgroups: () => {
    need("root");
    const lists = ["/sys/fs/cgroup/cgroup.procs", "/sys/fs/cgroup/memory/cgroup.procs"];
    demand(lists.some(isWritable), `Needs writable control groups. ${PRIVILEGED}`);
  },
  /** All that it takes to start a Docker engine. */
  "private-engine": () => need("networks", "cgroups", "dockerd", "busybox"),
};

function isProgram(name: Need): name is Program {
  return Object.hasOwn(PACKAGES, name);
}

function needProgram(program: Program): void {
  if (pathOf(program) !== null) return;
  const name = PACKAGES[program];
  install([name]);
  demand(pathOf(program) !== null, `Needs ${program}. On Debian, install the package ${name}.`);
}

function demand(isThere: boolean, message: string): void {
  if (!isThere) throw new MissingNeed(message);
}

function isWritable(path: string): boolean {
  try {
    accessSync(path, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}
