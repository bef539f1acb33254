import { existsSync, readdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { doctorSchema, type DoctorView, type Finding } from "../../../contract/doctor.ts";
import { askNode } from "../../machine/readiness.ts";
import { loadRows } from "../../features/overlay/saved-rows.ts";
import { isRoot } from "../../machine/settings/flags.ts";
import { wasRemoved } from "../recovery/removed.ts";
import { isService } from "../systemd/systemd.ts";
import { ROOT_DATA_DIR } from "../systemd/unit.ts";
import { type NodeSettings, SETTINGS_FILE } from "../../machine/settings/settings.ts";
import { runningPid } from "../stop.ts";
import { doctorView, problem, type Subject } from "./finding.ts";
import { doctorAsRoot, nodeCommand } from "./host.ts";

/** A node that needs longer for the simplest answer hangs. */
const ALIVE_MS = 5_000;
/** The node answers a little after its time is up. */
const GRACE_MS = 2_000;

/**
 * `orch doctor` without --host. A node that answers checks its whole cluster. Otherwise this
 * process checks the machine, and says what is wrong with its node.
 */
export async function examine(settings: NodeSettings, timeoutMs: number): Promise<DoctorView> {
  const { dataDir, name } = settings;
  const isAlive = (await askNode(dataDir, "/healthz", Math.min(ALIVE_MS, timeoutMs))) !== null;
  const answer = isAlive
    ? await askNode(dataDir, `/v1/doctor?timeout=${timeoutMs}`, timeoutMs + GRACE_MS)
    : null;
  const view = doctorSchema.safeParse(answer).data;
  if (view !== undefined) return view;
  const unchecked = isAlive ? slowNode : silentNode;
  // A service runs in the background anyway.
  const detach = (await isService(dataDir).catch(() => false)) ? "" : " --detach";
  const [node, found] = unchecked(settings, detach);
  const { checkMachine } = await import("./machine.ts");
  const subject = {
    settings,
    node,
    site: savedSite(dataDir),
    overlay: null,
    isAlone: false,
    served: [],
  };
  const { findings } = await checkMachine(subject, "full");
  return doctorView(
    "machine",
    [name],
    [...found, ...findings].map((each) => ({ node: name, ...each })),
  );
}

function slowNode(): [Subject["node"], Finding[]] {
  const message = "The node answers, but its check of the cluster did not end";
  const hint = "If that does not help, the node's log has the reason.";
  return ["runs", [problem("node", message, "orch doctor --timeout 2m", hint)]];
}

function silentNode(settings: NodeSettings, detach: string): [Subject["node"], Finding[]] {
  const { dataDir } = settings;
  const pid = runningPid(resolve(dataDir));
  const start = nodeCommand(`start${detach}`, settings);
  if (pid !== null) {
    const message = `The node runs as process ${pid}, but does not answer`;
    const hint = "If it has only just started, wait. Killing it loses no data.";
    return ["runs", [problem("node", message, `kill -9 ${pid} && sleep 1 && ${start}`, hint)]];
  }
  if (wasRemoved(dataDir)) {
    const fix = nodeCommand(`rejoin${detach}`, settings);
    return ["stopped", [problem("node", "The node is no longer a member of its cluster", fix)]];
  }
  if (existsSync(join(dataDir, SETTINGS_FILE)))
    return ["stopped", [problem("node", "The node does not run", start)]];
  if (isRoot() || !isHidden(dataDir)) return ["none", []];
  const message = `Only root can check the node in ${ROOT_DATA_DIR}`;
  return ["runs", [problem("node", message, doctorAsRoot())]];
}

/** Whether root's node exists, and the person has not named a folder of their own. */
function isHidden(dataDir: string): boolean {
  return (
    existsSync(ROOT_DATA_DIR) &&
    (dataDir === ROOT_DATA_DIR || dataDir.endsWith(".local/share/orch"))
  );
}

function savedSite(dataDir: string): Subject["site"] {
  const folder = join(dataDir, "overlay");
  for (const tag of existsSync(folder) ? readdirSync(folder) : []) {
    const rows = loadRows(join(folder, tag));
    if (rows !== null) return { range: rows.range, tag };
  }
  return null;
}
