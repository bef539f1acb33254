import { usageError } from "../errors.ts";
import { type Context, contextNamed, type Contexts, LOCAL } from "./contexts.ts";

/** Everything with which a user chooses a cluster. Null means that it is not given. */
export interface Wishes {
  readonly hostFlag: string | null;
  readonly contextFlag: string | null;
  readonly hostVariable: string | null;
  readonly contextVariable: string | null;
  /** Whether ORCH_DATA_DIR names a folder that exists. */
  readonly hasDataFolder: boolean;
  /** Whether this user's `orch dev` runs. */
  readonly hasDev: boolean;
  /** Is called only if a context may decide. */
  readonly contexts: () => Contexts;
}

export type Choice =
  | { readonly kind: "hosts"; readonly by: "--host" | "ORCH_HOST"; readonly hosts: string }
  | {
      readonly kind: "context";
      readonly by: "--context" | "ORCH_CONTEXT" | "orch context use";
      readonly context: Context;
    }
  /** A running `orch dev` stands in for the current context. */
  | { readonly kind: "dev"; readonly instead: string }
  /** This machine's node, or else `orch dev`. */
  | { readonly kind: "local" };

/**
 * Decides which cluster a command means: flags, then variables, then the current context. Throws
 * OrchError `usage` if two wishes of the same rank compete, or if a context does not exist.
 */
export function chooseCluster(wishes: Wishes): Choice {
  const ranks = [
    [wishes.hostFlag, "--host", wishes.contextFlag, "--context"],
    [wishes.hostVariable, "ORCH_HOST", wishes.contextVariable, "ORCH_CONTEXT"],
  ] as const;
  for (const [hosts, hostsBy, name, nameBy] of ranks) {
    if (hosts !== null && name !== null)
      throw usageError(`Both ${hostsBy} and ${nameBy} name a cluster`, "Leave out one of the two.");
    if (hosts !== null) return { kind: "hosts", by: hostsBy, hosts };
    if (name === LOCAL) return { kind: "local" };
    if (name !== null)
      return { kind: "context", by: nameBy, context: contextNamed(wishes.contexts(), name) };
  }
  if (wishes.hasDataFolder) return { kind: "local" };
  const all = wishes.contexts();
  if (all.current === null) return { kind: "local" };
  // Who tries something with `orch dev` must not change the real cluster by accident.
  if (wishes.hasDev) return { kind: "dev", instead: all.current };
  return { kind: "context", by: "orch context use", context: contextNamed(all, all.current) };
}
