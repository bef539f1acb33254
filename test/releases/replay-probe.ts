import { readFileSync } from "node:fs";
import { registerHooks } from "node:module";
import { isDeepStrictEqual } from "node:util";
import type * as Rules from "../../state/replay-rules.ts";
import { chosenLogs, type History, releases } from "./recorded.ts";

/*
 * Prints each call of `predates` in the state, and whether a recorded log leads to another state
 * without its old behaviour. It is a program of its own, because it edits modules as it loads them.
 */

export interface Site {
  readonly file: string;
  readonly rule: string;
  isGuarded: boolean;
}

const STATE = new URL("../../state/", import.meta.url).href;
const sites: Site[] = [];
/** The sites at which the present replay has taken the old behaviour. */
const reached = new Set<Site | undefined>();
let disabled: Site | null = null;

Reflect.set(
  globalThis,
  "predatesAt",
  (at: number, predates: typeof Rules.predates, ...args: Parameters<typeof predates>): boolean => {
    if (!predates(...args) || sites[at] === disabled) return false;
    reached.add(sites[at]);
    return true;
  },
);

registerHooks({
  load: (url, context, next) => {
    const loaded = next(url, context);
    if (!url.startsWith(STATE) || url.endsWith("/replay-rules.ts")) return loaded;
    const text = readFileSync(new URL(url), "utf8");
    const source = text.replaceAll(/\bpredates\((?=[^"]*"([\w-]+)")/g, (_, rule: string) => {
      const count = sites.push({ file: url.slice(STATE.length), rule, isGuarded: false });
      return `predatesAt(${count - 1}, predates, `;
    });
    return { ...loaded, source };
  },
});

const { ClusterState, decodeEnvelope } = await import("../../state/cluster.ts");
const { snapshotChunks } = await import("../../state/snapshot/snapshot.ts");

/** The snapshot has the hash, and also the few values that the hash leaves out. */
function endsAsRecorded({ entries, snapshots }: History): boolean {
  const state = new ClusterState();
  for (const [index, text] of entries) state.apply(index, decodeEnvelope(Buffer.from(text)));
  const chunks = [...snapshotChunks(state.freeze())].map((each) => Buffer.from(each).toString());
  return isDeepStrictEqual(chunks, snapshots.at(-1)?.chunks);
}

const logs = releases().flatMap(chosenLogs);
for (const log of logs.toSorted((a, b) => a.entries.length - b.entries.length)) {
  if (sites.every(({ isGuarded }) => isGuarded)) break;
  disabled = null;
  reached.clear();
  if (!endsAsRecorded(log)) throw new Error(`The replay differs for: ${log.source}`);
  for (const site of sites.filter((each) => reached.has(each) && !each.isGuarded)) {
    disabled = site;
    site.isGuarded = !endsAsRecorded(log);
  }
}
process.stdout.write(JSON.stringify(sites));
