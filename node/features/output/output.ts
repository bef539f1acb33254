import { z } from "zod";
import { nodeId } from "../../../state/ids.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { NamedNode } from "../../network/peers/request.ts";
import { type ArchiveSettings, OutputArchive } from "./archive.ts";
import { FullDisks } from "./full-disks.ts";
import {
  type Extent,
  type Found,
  LocalOutput,
  type OutputEngines,
  type Search,
} from "./local-output.ts";
import { removalNotices } from "./removals.ts";
import { OutputSaver } from "./saver.ts";
import { type Scope, scopeSchema } from "./scope.ts";
import {
  logLineSchema,
  logOptionsSchema,
  momentSchema,
  type TaskLogs,
  taskLogs,
} from "./task-logs.ts";

export const OUTPUT_EXTENT = {
  schema: z.object({
    kind: z.literal("output-extent"),
    scope: scopeSchema,
    range: z.object({ since: momentSchema, until: momentSchema }),
  }),
  answer: z.object({
    slots: z.array(z.string()).readonly(),
    beginsAtMs: z.number().nullable(),
    lostUntilMs: z.number().nullable(),
    diskFullAtMs: z.number().nullable(),
  }),
} as const;

const ofTask = { task: z.string(), slot: z.string() };

export const OUTPUT_SEARCH = {
  schema: z.object({
    kind: z.literal("output-search"),
    scope: scopeSchema,
    search: logOptionsSchema.extend({ until: momentSchema, grep: z.string().nullable() }),
  }),
  answer: z.object({
    lines: z.array(logLineSchema.extend(ofTask)).readonly(),
    missing: z.array(z.object({ ...ofTask, why: z.string() })).readonly(),
  }),
  relayed: () => "The output",
} as const;

/** Reads the output that any node has, also that of tasks which the cluster has forgotten. */
export interface ClusterOutput {
  /** Returns the answers that arrive in time, by the id of the node. */
  extents(
    nodes: readonly NamedNode[],
    scope: Scope,
    range: Pick<Search, "since" | "until">,
    limitMs: number,
  ): Promise<ReadonlyMap<string, Extent>>;
  search(node: string, scope: Scope, search: Search, signal: AbortSignal): AsyncIterable<Found>;
}

interface OutputParts {
  readonly settings: ArchiveSettings;
  readonly loop: LocalNode;
  readonly peers: Peers;
  readonly engines: OutputEngines;
  readonly log: (line: string) => void;
}

/** Builds everything about the output of tasks. `start` returns a function that ends the work. */
export function outputFeatures({ settings, loop: local, peers, engines, log }: OutputParts): {
  readonly logs: TaskLogs;
  readonly output: ClusterOutput;
  readonly saver: OutputSaver;
  readonly fullDisks: FullDisks;
  readonly start: () => () => void;
} {
  const archive = new OutputArchive(settings);
  const fullDisks = new FullDisks(settings.dataDir);
  const here = new LocalOutput(archive, engines, () => local.node.worker, fullDisks);
  const saver = new OutputSaver({ archive, engines, local, log });
  const watchRemovals = removalNotices(peers, local, saver);
  const ask = peers.question(OUTPUT_EXTENT, ({ scope, range }) => here.extent(scope, range));
  const read = peers.stream(OUTPUT_SEARCH, ({ scope, search }, { signal }) =>
    here.search(scope, search, signal),
  );
  return {
    logs: taskLogs(peers, here),
    output: {
      extents: (nodes, scope, range, limitMs) =>
        ask.all(nodes, { kind: "output-extent", scope, range }, limitMs),
      search: (node, scope, search, signal) =>
        node === peers.self
          ? here.search(scope, search, signal)
          : read(nodeId(node), { kind: "output-search", scope, search }, signal),
    },
    saver,
    fullDisks,
    start: () => {
      const stops = [saver.start(), watchRemovals()];
      return () => stops.forEach((stop) => stop());
    },
  };
}
