import type { Millis } from "../../lib/millis.ts";
import type { AssignmentChange } from "../../runtime/worker/assignment.ts";
import type { Worker, WorkerOutput } from "../../runtime/worker/worker.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { changeSchema, type SchemaOf } from "../../state/schemas/data.ts";
import { taskIdSchema } from "../../state/schemas/ids.ts";
import { assignmentSchema } from "../../state/schemas/task.ts";
import { SentTasks, type Source } from "./sent-tasks.ts";

/*
 * The tables of the replicated state from which workers receive rows. An `AssignmentUpdate` has a
 * section for each, under the name that it has here:
 * - A full update has every section, with all rows that the worker is to have.
 * - Any other update has only the sections that changed since the update before it, with the
 *   changes.
 * - A section that an update leaves out stays as it is.
 *
 * A worker ignores a section that it does not know. That is safe because such a section has no
 * rows: the commands that make rows of a new table need a new feature level
 * (state/feature-level.ts), and a node that does not understand the cluster's level stops before it
 * applies an update.
 */

/**
 * The types of each section: `change` is its content in a message, and `sent` is what the manager
 * remembers of earlier messages.
 */
interface Sections {
  readonly tasks: { readonly change: AssignmentChange; readonly sent: SentTasks };
}

type Name = keyof Sections;
type Change<N extends Name> = Sections[N]["change"];
export type SectionChanges = { readonly [N in Name]?: Change<N> | undefined };

/** What the manager has sent in one session since its last full update began. */
export type SentSections = { readonly [N in Name]: Sections[N]["sent"] };

interface Section<N extends Name> {
  /**
   * Returns the changes not yet sent to the node's worker, or null if there are none, and records
   * them in `sent`. The manager calls this after each event about the node or the whole cluster.
   */
  readonly changeFor: (sent: SentSections[N], node: NodeRecord, source: Source) => Change<N> | null;
  /** The value that stands for an empty section in a full update. */
  readonly noRows: Change<N>;
  /**
   * Applies the section to the worker. `full`: the worker drops all rows that are not in `change`.
   */
  readonly apply: (worker: Worker, change: Change<N>, full: boolean, now: Millis) => WorkerOutput;
}

const SECTIONS: { readonly [N in Name]: Section<N> } = {
  tasks: {
    changeFor: (sent, node, source) => sent.take(node, source),
    noRows: { upsert: [], remove: [] },
    apply: (worker, change, full, now) => worker.assign({ full, ...change }, now),
  },
};

/** The schema of each section in the messages between nodes. */
export const SECTION_SCHEMAS: { readonly [N in Name]: SchemaOf<Change<N> | undefined> } = {
  tasks: changeSchema(assignmentSchema, taskIdSchema).optional(),
};

export function nothingSent(): SentSections {
  return { tasks: new SentTasks() };
}

/** Returns the sections of a node's next update; null if the update would be empty. */
export function sectionsFor(
  sent: SentSections,
  node: NodeRecord,
  source: Source,
  full: boolean,
): SectionChanges | null {
  const next = <N extends Name>(
    { changeFor, noRows }: Section<N>,
    sentRows: SentSections[N],
  ): Change<N> | undefined => changeFor(sentRows, node, source) ?? (full ? noRows : undefined);
  const changes: Required<SectionChanges> = { tasks: next(SECTIONS.tasks, sent.tasks) };
  return Object.values(changes).every((change) => change === undefined) ? null : changes;
}

/** Applies the sections of an update to a worker. */
export function applySections(
  worker: Worker,
  update: SectionChanges & { readonly full: boolean; readonly featureLevel?: number },
  now: Millis,
): readonly WorkerOutput[] {
  worker.featureLevel = update.featureLevel ?? 0;
  const apply = <N extends Name>(
    section: Section<N>,
    change: Change<N> | undefined,
  ): readonly WorkerOutput[] =>
    change === undefined ? [] : [section.apply(worker, change, update.full, now)];
  return [...apply(SECTIONS.tasks, update.tasks)];
}
