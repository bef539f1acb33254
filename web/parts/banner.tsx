import type { VNode } from "preact";
import type { Status } from "../../contract/page.ts";
import { duration } from "../format.ts";
import { isCurrent, useLive } from "../live.ts";
import { Prose } from "./text.tsx";
import { IS_PUBLISHED } from "../login.ts";

/* Says whether the page shows the present. */

export function LinkState(): VNode {
  const [isLive, status] = [useLive(isCurrent), useLive((live) => live.status)];
  const text = isLive ? "Live" : (status?.ageMs ?? null) === null ? "Connecting" : "Not current";
  return (
    <span class="link-state" title={status?.host}>
      {status?.isReadOnly === true && <span class="dim">read-only</span>}
      <span class={`badge ${isLive ? "good" : "warn"}`}>{text}</span>
    </span>
  );
}

export function Banner(): VNode {
  const live = useLive((all) => all);
  const words = isCurrent(live) ? null : wordsFor(live.status, live.silentMs, live.refusal);
  return (
    <aside aria-label="Connection" class={words === null ? "" : "banner"}>
      {/* The ages change every second, so only the first sentence is announced. */}
      <strong role="alert">{words && <Prose text={words[0]} />}</strong>{" "}
      {words && <Prose text={words[1]} />}
    </aside>
  );
}

function wordsFor(
  status: Status | null,
  silentMs: number | null,
  refusal: string | null,
): readonly [string, string] | null {
  const ageMs = status?.ageMs ?? null;
  const age = ageMs === null ? "" : `What you see is ${duration(ageMs + (silentMs ?? 0))} old.`;
  if (silentMs !== null && IS_PUBLISHED)
    return [
      "The cluster does not answer.",
      refusal === null
        ? `${age} The page keeps trying.`
        : `The page keeps trying, and shows nothing until your login is confirmed. ${refusal}`,
    ];
  if (silentMs !== null)
    return [
      "`orch ui` does not answer.",
      `${age} If it has ended, start it again and use its new address.`,
    ];
  if (status === null) return null;
  const { link } = status;
  if (link.kind === "unreachable")
    return ["No node answers.", `${age} The page keeps trying. ${link.fault.message}.`];
  if (link.kind !== "no-manager")
    return age === "" ? null : ["The cluster is slow to answer.", age];
  const heard =
    link.managerAgeMs === null
      ? "It has not heard from a manager since it started."
      : `It last heard from a manager ${duration(link.managerAgeMs)} ago.`;
  return [
    "No manager answers.",
    `This is only what ${link.node} knows, and tasks may have changed. ${heard}`,
  ];
}
