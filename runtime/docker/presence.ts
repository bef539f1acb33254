import { existsSync } from "node:fs";
import { messageOf } from "../../lib/errors.ts";
import { rest } from "../pulse.ts";
import { type EngineAddress, engineAddresses, whyNoSocket } from "./address.ts";

/** Whether the machine has a Docker engine that answers. */
export type EnginePresence =
  | {
      readonly kind: "there";
      readonly address: EngineAddress;
      readonly id: string | null;
      readonly version?: string;
    }
  | { readonly kind: "away"; readonly reason: string };

/** How often the engine is asked. */
export const ASK_MS = 2_000;
/**
 * An engine that takes longer to answer counts as away. A busy engine may need that long, but this
 * does no harm, because the scheduler gives up its tasks only after a further wait.
 */
export const ANSWER_MS = 5_000;

/**
 * Follows the machine's Docker engine until `signal` aborts, because an engine may start later,
 * stop, hang or answer nonsense. Calls `tell` after each change. `first`: the presence that the
 * caller knows already. `problem`: why an engine that answers must count as away, or null.
 */
export async function followEngine(
  env: Readonly<Record<string, string | undefined>>,
  first: EnginePresence,
  tell: (presence: EnginePresence) => void,
  problem: () => string | null,
  signal: AbortSignal,
): Promise<void> {
  let told = first;
  let known = first.kind === "there" ? first.address : null;
  while (!signal.aborted) {
    await rest(ASK_MS, signal);
    if (signal.aborted) return;
    const asked = await askEngines(
      known === null ? engineAddresses(env) : [known],
      ANSWER_MS,
      told,
    );
    const reason = asked.kind === "there" ? problem() : null;
    const now: EnginePresence = reason === null ? asked : { kind: "away", reason };
    if (now.kind === told.kind) continue;
    if (now.kind === "there") known = now.address;
    told = now;
    tell(now);
  }
}

/**
 * Returns the first of these engines that answers every question within `limitMs`. `last` is the
 * previous result, if the same engine is asked again.
 */
export async function askEngines(
  addresses: readonly EngineAddress[],
  limitMs: number,
  last?: EnginePresence,
): Promise<EnginePresence> {
  const known = last?.kind === "there" ? last : undefined;
  let reason: string | undefined;
  for (const address of addresses) {
    if (address.kind === "socket" && !existsSync(address.path)) continue;
    try {
      // The Docker client is large, so it is loaded only if there may be an engine.
      const { askEngine, textOf } = await import("./client.ts");
      try {
        return { kind: "there", ...(await askEngine(address, limitMs, known)) };
      } catch (error) {
        reason = textOf(error);
      }
    } catch (error) {
      reason = messageOf(error);
    }
  }
  return { kind: "away", reason: reason ?? whyNoSocket(process.env) };
}
