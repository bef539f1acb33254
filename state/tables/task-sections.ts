import { nodeId } from "../ids.ts";
import { portCursorSchema, serviceSlotsSchema, taskRowSchema } from "../schemas/tasks/task.ts";
import { accept, check } from "../collections/snapshot-error.ts";
import type { ServiceNumbers, SharedParts } from "../collections/shared-parts.ts";
import { freezeRows, type Section } from "../collections/table.ts";
import type { Task } from "../tasks/task.ts";
import type { TaskTable } from "./task-table.ts";

/**
 * Returns the sections with which a snapshot describes the tasks: the order of all slots, the port
 * cursors of the nodes, and the tasks themselves.
 */
export function taskSections(table: TaskTable): readonly Section[] {
  return [slotSection(table), portCursorSection(table), taskSection(table)];
}

/**
 * The order of the slots needs its own section. It does not follow from the tasks, because the
 * first task of a slot may have been forgotten.
 */
function slotSection(table: TaskTable): Section {
  return {
    name: "slots",
    freeze: () => freezeRows("slots", table.slotOrder(), (slots) => slots),
    restore: (value, shared) => {
      accept(serviceSlotsSchema, value);
      const job = shared.text(value.job);
      const service = shared.text(value.service);
      check(!table.services(job).has(service), `${job}.${service} comes twice`);
      table.restoreSlots(job, service, value.slots);
    },
  };
}

function portCursorSection(table: TaskTable): Section {
  return {
    name: "portCursors",
    freeze: () => freezeRows("portCursors", table.portCursors(), (cursor) => cursor),
    restore: (value, shared) => {
      accept(portCursorSchema, value);
      const node = nodeId(shared.text(value.node));
      check(table.allocated(node).portCursor === 0, `${node} comes twice`);
      table.movePortCursor(node, value.port);
    },
  };
}

function taskSection(table: TaskTable): Section {
  return {
    name: "tasks",
    freeze: () => freezeRows("tasks", [...table.all.values()], cellsOf),
    restore: (value, shared) => {
      const task = taskOf(value, shared);
      check(!table.all.has(task.id), `${task.id} comes twice`);
      const slots = table.services(task.job).get(task.service);
      check(slots?.has(task.slot) === true, `the slot of ${task.id} is missing before it`);
      table.put(task);
    },
  };
}

/** The fields of a task in a snapshot, except its service, which is written as a number. */
const FIELDS = taskRowSchema.keyof().options;
/** These fields always have a cell, because the hash of every task has included them. */
const LEVEL_1_FIELDS = FIELDS.indexOf("containerId") + 1;
/** In a list, JSON writes an absent value as null. */
const OPTIONAL: ReadonlySet<string> = new Set(
  FIELDS.filter((field) => taskRowSchema.shape[field].safeParse(undefined).success),
);

/**
 * Returns a task as a list of values. With the names of the fields, a snapshot of many tasks would
 * be twice as large.
 */
function cellsOf(task: Task, services: ServiceNumbers): readonly unknown[] {
  return [services.of(task.spec), ...withoutUnused(FIELDS.map((field) => task[field]))];
}

/** Drops the empty cells of later levels at the end, so that a new field changes no old row. */
function withoutUnused(cells: unknown[]): readonly unknown[] {
  while (cells.length > LEVEL_1_FIELDS && cells.at(-1) === undefined) cells.pop();
  return cells;
}

function taskOf(cells: unknown, shared: SharedParts): Task {
  check(
    Array.isArray(cells) && cells.length <= FIELDS.length + 1,
    "a task has a wrong number of fields",
  );
  const row: Record<string, unknown> = {};
  for (const [i, field] of FIELDS.entries())
    if ((cells[i + 1] ?? null) !== null || !OPTIONAL.has(field)) row[field] = cells[i + 1];
  accept(taskRowSchema, row);
  return {
    ...row,
    spec: shared.service(cells[0]),
    job: shared.text(row.job),
    service: shared.text(row.service),
    node: row.node === null ? null : nodeId(shared.text(row.node)),
    message: typeof row.message === "string" ? shared.text(row.message) : row.message,
  };
}

/**
 * Returns the text that stands for a task in the hash of the state. It leaves out the service,
 * which follows from the job and the version. It also leaves out the message and the decision,
 * because their wording may differ between versions of orch.
 */
export function hashedText(task: Task): string {
  const cells = FIELDS.map((field) =>
    field === "message" || field === "decision" ? "" : task[field],
  );
  return JSON.stringify(withoutUnused(cells));
}
