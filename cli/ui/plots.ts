import type { PlotGroup, PlotSet, Traffic } from "../../contract/page.ts";
import type { Lack, SeriesView, UsageHistoryView } from "../../contract/usage.ts";
import type { Fault } from "../../lib/errors.ts";
import { sentences } from "../../lib/words.ts";

/* Turns the usage history into the plots of the page. No I/O. */

const MAX_NAMED_NODES = 5;

/** What is missing if a node does not give its part. */
const LOSSES = {
  machines: "The plots show what other nodes have recorded",
  tasks: "If tasks ran there, the plots lack their share",
  requests: "If requests arrived there, the figures lack them",
} as const;

const REASONS: Readonly<Record<Lack["reason"], readonly [one: string, many: string]>> = {
  unreachable: ["does not answer", "do not answer"],
  limit: [
    "has more series than fit into the history",
    "have more series than fit into the history",
  ],
};

export function groupOf(
  { from, stepMs, steps }: UsageHistoryView,
  { figures }: SeriesView,
  about: Pick<PlotGroup, "title" | "logs" | "marks">,
): PlotGroup {
  const timesMs = Array.from({ length: steps }, (_, at) => Date.parse(from) + at * stepMs);
  return { ...about, timesMs, stepMs, figures };
}

export function notesOf(lacks: readonly Lack[], of: keyof typeof LOSSES): readonly string[] {
  return Array.from(
    Map.groupBy(lacks, ({ reason }) => reason),
    ([reason, own]) => {
      const names = own.slice(0, MAX_NAMED_NODES).map(({ node }) => node);
      const rest = own.length > names.length ? ` and ${own.length - names.length} more` : "";
      const [one, many] = REASONS[reason];
      const who =
        own.length === 1 ? `Node ${names[0]} ${one}` : `Nodes ${names.join(", ")}${rest} ${many}`;
      return reason === "limit" ? `${who}, so some are missing.` : sentences(who, LOSSES[of]);
    },
  );
}

export function failedSet({ message, hint }: Fault): PlotSet {
  return { groups: [], notes: [sentences("The history cannot be read", message, hint)] };
}

/** `recent` has one step. */
export function trafficOf(recent: UsageHistoryView): readonly Traffic[] {
  return recent.series.map(({ name, figures }) => ({
    route: name,
    requestsPerS: figures.requestsPerS?.[0] ?? 0,
    errorsPerS: figures.errorsPerS?.[0] ?? 0,
    p95Ms: figures.p95Ms?.[0] ?? null,
  }));
}
