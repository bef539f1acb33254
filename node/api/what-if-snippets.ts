import { keysOf, snippetOf } from "../../compose/export/snippet.ts";
import type { Edit, NodeLossView, Snippet } from "../../contract/what-if.ts";
import { spanInWords } from "../../lib/data-words.ts";
import { isObject } from "../../lib/json.ts";
import { someInWords } from "../../lib/words.ts";
import { DEFAULT_EVERY_MS } from "../../state/data/protection.ts";
import { serviceOfStep } from "../../state/services/pre-start.ts";
import type { JobSpec } from "../../state/spec.ts";

/** What a key costs. `#` stands for the services or volumes that get it. */
const PRICES: Readonly<Record<string, string>> = {
  mirror:
    "With a mirror, the services with data restart once, and then share one node. Each commit waits for the mirror, and the data needs its size there too. Over a slow or distant link, `copies` are better, and lose the latest writes. A service that replicates itself is better if it must not restart when a node fails.",
  partition:
    "With at-most-one, # can have no canary. Each release stops first, so clients get errors for some seconds. Tasks stop when their node loses the manager.",
  canary: "It removes the canary of #.",
  copies:
    "Each copy of changed data pauses the writers for a moment. The data needs its size again on its own disk, and on each node with a copy.",
  after: `An automatic recovery loses the writes after the last copy. Copies are ${spanInWords(DEFAULT_EVERY_MS)} apart, unless you set \`every\`.`,
  replicas: "Each further replica of # needs its own memory and processor time.",
};

/** Joins the edits of all findings into one snippet for each job. Only mounts need `specOf`. */
export async function snippetsOf(
  losses: readonly NodeLossView[],
  specOf: (job: string) => Promise<JobSpec | undefined>,
): Promise<readonly Snippet[]> {
  const all = losses.flatMap(({ findings }) =>
    findings.flatMap((it) => it.prevention?.edits ?? []),
  );
  const snippets: Snippet[] = [];
  for (const [job, edits] of Map.groupBy(all, (edit) => edit.job)) {
    const spec = edits.some(({ kind }) => kind === "mount") ? await specOf(job) : undefined;
    const text = snippetOf(edits, spec);
    if (text !== null) snippets.push({ job, text, prices: pricesOf(edits) });
  }
  return snippets;
}

function pricesOf(edits: readonly Edit[]): readonly string[] {
  const keyed = edits.map((edit) => ({ name: serviceOfStep(edit.name), keys: keysOf(edit) }));
  return Object.entries(PRICES).flatMap(([key, price]) => {
    const names = new Set(keyed.flatMap(({ name, keys }) => (hasKey(keys, key) ? name : [])));
    return names.size === 0 ? [] : price.replace("#", () => someInWords([...names].toSorted()));
  });
}

function hasKey(tree: unknown, key: string): boolean {
  return isObject(tree) && (key in tree || Object.values(tree).some((each) => hasKey(each, key)));
}
