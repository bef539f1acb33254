import { rankOf } from "../conditions/what-if.ts";
import type { Badge, LossGroup, ShownLoss } from "../contract/page.ts";
import type { Consequence, Edit, WhatIfView } from "../contract/what-if.ts";
import { sentences, someInWords } from "../lib/words.ts";
import type { Orch } from "./output/command-line.ts";
import { bytes } from "./output/stats-table.ts";

/* Arranges the answer of GET /v1/what-if for the terminal and for the page. */

export function lossHeadline({ nodes, isSafe }: WhatIfView): Badge {
  const risky = nodes.flatMap(({ name, findings }) =>
    findings.some(({ severity }) => severity === "critical") ? name : [],
  );
  if (risky.length > 0) {
    const what = risky.length === 1 ? "is a single point" : "are single points";
    return { tone: "bad", text: `${someInWords(risky)} ${what} of failure` };
  }
  if (!isSafe) return { tone: "warn", text: "Not all nodes were judged in time" };
  const [only] = nodes.length === 1 ? nodes : [];
  return {
    tone: "good",
    text: `${only ? `${only.name} is not` : "No node is"} a single point of failure`,
  };
}

/** Each finding appears once, under all nodes that have it. The worst group comes first. */
export function lossGroups({ nodes, snippets }: WhatIfView, orch: Orch): readonly LossGroup[] {
  const joined = new Set(snippets.map(({ job }) => job));
  const all = nodes.flatMap(({ name, findings }) => findings.map((finding) => ({ name, finding })));
  const distinct = [...Map.groupBy(all, ({ finding }) => JSON.stringify(finding)).values()]
    .flatMap((same) =>
      same.slice(0, 1).map(({ finding }) => ({ finding, names: same.map(({ name }) => name) })),
    )
    .toSorted((a, b) => rankOf(a.finding) - rankOf(b.finding));
  return Array.from(Map.groupBy(distinct, ({ names }) => names.join()).values(), (group) => ({
    title: ifDies(group[0]?.names ?? []),
    findings: group.map(({ finding }) => shown(finding, joined, orch)),
  }));
}

/** One sentence for all nodes without a finding. Null if there are none. */
export function harmlessText({ nodes }: WhatIfView): string | null {
  const names = nodes.flatMap(({ name, findings }) => (findings.length === 0 ? name : []));
  return names.length === 0 ? null : `${ifDies(names)}, nothing stops.`;
}

export function unjudgedText({ unjudged }: WhatIfView): string | null {
  return unjudged.length === 0 ? null : `No time was left for ${someInWords(unjudged)}.`;
}

function ifDies(names: readonly string[]): string {
  return `If ${someInWords(names).replace(/ and (?=\S+(?: more)?$)/, " or ")} dies`;
}

/** `joined` are the jobs that have a snippet. */
function shown(finding: Consequence, joined: ReadonlySet<string>, orch: Orch): ShownLoss {
  const { code, severity, summary, cause, dependents, data, prevention } = finding;
  const size = code.endsWith("data-lost") ? (data?.bytes ?? null) : null;
  return {
    severity,
    title: size === null ? summary : `${summary} (${bytes(size)})`,
    reason: sentences(
      cause,
      dependents.length === 0 ? null : `Needed by ${someInWords(dependents)}`,
    ),
    prevention: prevention && {
      purpose: prevention.purpose,
      command: prevention.arguments && orch(...prevention.arguments),
      snippets: [...new Set(prevention.edits.flatMap(({ job }) => (joined.has(job) ? job : [])))],
      edits: prevention.edits
        .filter(({ job }) => !joined.has(job))
        .map((edit) => ({ place: placeOf(edit), line: edit.line })),
    },
  };
}

function placeOf({ job, kind, name, target }: Edit): string {
  return kind === "mount"
    ? `mount ${target} of service ${name} in ${job}`
    : `${kind} ${name} in ${job}`;
}
