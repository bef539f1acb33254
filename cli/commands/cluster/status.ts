import { isProblem } from "../../../conditions/condition.ts";
import { faultOf } from "../../../lib/errors.ts";
import { counted } from "../../../lib/words.ts";
import type { CommandContext } from "../../context.ts";
import { showConditions } from "../../output/conditions.ts";
import { taskCounts } from "../../output/ended.ts";
import { paint, print, printJson } from "../../output/output.ts";
import { printNodes } from "../../output/views.ts";
import { headline, readOverview } from "../../overview.ts";
import { noManagerText } from "../no-manager.ts";

/** A longer table would push the problems off the screen. */
const MAX_LISTED_NODES = 12;

/** `orch status`. Sets the exit code to 1 while there is a problem. */
export async function status({ client, json, quiet, timeoutMs }: CommandContext): Promise<void> {
  const live = await readOverview(client, "manager", timeoutMs ?? undefined).catch(
    (error: unknown) => {
      if (faultOf(error).code === "no-manager") return null;
      throw error;
    },
  );
  const local = live === null ? await client.get("/debug/raft") : null;
  const { cluster, nodes, jobs, conditions } =
    live ?? (await readOverview(client, local?.role === "none" ? "gossip" : "log"));
  const problems = conditions.filter(isProblem);
  const isWell = live !== null && problems.length === 0;
  if (!isWell) process.exitCode = 1;
  const ready = nodes.filter(
    (node) => node.status === "ready" || node.status === "cordoned",
  ).length;
  const tasks = cluster && taskCounts(jobs.flatMap(({ services }) => services));
  if (json) {
    const counts = { nodes: { ready, all: nodes.length }, tasks, jobs: cluster && jobs.length };
    return printJson({ isWell, hasManager: live !== null, ...counts, conditions });
  }
  if (quiet)
    return problems.forEach(({ code, subject }) => print(`${code} ${subject.name}`.trim()));
  print(paint(isWell ? "green" : "red", local ? noManagerText(local) : headline(conditions).text));
  const work =
    tasks && `, ${tasks.running} of ${tasks.wanted} tasks running, ${counted(jobs.length, "job")}`;
  print(`${ready} of ${nodes.length} nodes ready${work ?? ""}`);
  showConditions(conditions, client.dateMs, print);
  if (nodes.length > MAX_LISTED_NODES) return;
  print("");
  printNodes(nodes);
}
