import { pause } from "../io/waits.ts";
import { fault, faultOf, OrchError } from "../lib/errors.ts";
import type { NodeId } from "../state/ids.ts";
import type { Node } from "./core/node.ts";

const RETRY_MS = 100;

type Known = Pick<Node, "manager"> & { readonly memberList: Pick<Node["memberList"], "find"> };

/**
 * Has the manager do something that is safe to repeat, and outlasts an election. It throws the last
 * failure when `signal` aborts, or `patienceMs` after the first one.
 */
export async function askManager<Answer>(
  local: { readonly node: Known },
  ask: (manager: { readonly id: NodeId; readonly name: string }) => Promise<Answer>,
  { signal, patienceMs = Infinity }: { readonly signal: AbortSignal; readonly patienceMs?: number },
): Promise<Answer> {
  for (let endMs = Infinity; ;) {
    const [{ manager, memberList }, startMs] = [local.node, performance.now()];
    try {
      if (manager === null) throw noManager();
      return await ask({ id: manager, name: memberList.find(manager)?.name || manager });
    } catch (error) {
      const { code, details } = faultOf(error);
      // The manager may also report that it cannot reach a repository or another node.
      const isSilent = code === "unreachable" && details["node"] === manager;
      if (code !== "no-manager" && !isSilent) throw error;
      // An attempt that has worked for long has met another election.
      if (performance.now() - startMs > patienceMs && manager !== null) endMs = Infinity;
      endMs = Math.min(endMs, performance.now() + patienceMs);
      await pause(RETRY_MS, signal);
      if (signal.aborted || performance.now() >= endMs) throw error;
    }
  }
}

export function noManager(): OrchError {
  const hint = "Try again. `orch cluster status` shows which voters are missing.";
  return new OrchError(fault("no-manager", "No manager answers", hint));
}
