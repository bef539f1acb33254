import { isTrouble, type Verdict, verdictOf } from "../../conditions/tasks.ts";
import { Clock, isProblem } from "../../conditions/condition.ts";
import type { ConfigView } from "../../contract/configs.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { NodeView, ResourcesView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { stateWord } from "../boundary.ts";
import { formatAge } from "../duration.ts";
import { runningText } from "./ended.ts";
import { printTable } from "./output.ts";
import { portsText } from "./port-views.ts";

/** The tables of nodes, jobs, configs and tasks, which several commands share. */

export interface Table {
  readonly header: readonly string[];
  readonly rows: readonly (readonly string[])[];
  /** One for each row. Red and yellow mark a problem. */
  readonly styles: readonly ("red" | "yellow" | "dim" | null)[];
}

export function printNodes(nodes: readonly NodeView[]): void {
  const { header, rows, styles } = nodeTable(nodes);
  printTable(header, rows, (row) => styles[row] ?? null);
}

/**
 * CPU and MEM MIB show the reserved and the total amount. USED CPU and USED MIB show the measured
 * amounts, and AGE shows how long ago they were measured.
 */
export function nodeTable(nodes: readonly NodeView[]): Table {
  const hasGpus = nodes.some(({ resources }) => (resources?.gpus ?? 0) > 0);
  return {
    header: [
      "NAME",
      "STATUS",
      "ROLE",
      "CPU",
      "MEM MIB",
      ...(hasGpus ? ["GPU"] : []),
      "TASKS",
      "USED CPU",
      "USED MIB",
      "AGE",
      "DRIVER",
      "DATACENTER",
    ],
    rows: nodes.map((node) => [
      node.name,
      `${node.status ?? "unknown"}${node.diskPressure ? ", disk pressure" : ""}${node.degradedSince ? ", degraded" : ""}`,
      roleText(node),
      share(node, (resources) => resources.cpuMilli / 1_000),
      share(node, (resources) => resources.memoryMib),
      ...(hasGpus ? [share(node, (resources) => resources.gpus)] : []),
      String(node.tasks ?? "-"),
      ...usedTexts(node),
      driverText(node),
      node.datacenter ?? "-",
    ]),
    styles: nodes.map(({ status, engineLostAt, diskPressure, degradedSince }) =>
      status === "ready" && !degradedSince && !engineLostAt && !diskPressure ? null : "yellow",
    ),
  };
}

function driverText({ driver, engineLostAt }: NodeView): string {
  return [driver ?? "-", ...(engineLostAt ? ["no docker"] : [])].join(", ");
}

function roleText({ role, holdsLog, manager, undialable, worker }: NodeView): string {
  const known = worker === "confined" ? "worker" : (role ?? (holdsLog ? "log holder" : "member"));
  const marks = [manager && "manager", undialable && "undialable", worker === "demoting" && worker];
  return [known, ...marks.filter(Boolean)].join(", ");
}

function usedTexts({ usage }: NodeView): readonly string[] {
  if (usage === null) return ["-", "-", "-"];
  return [round(usage.cpuMilli / 1_000), String(usage.memoryMib), formatAge(usage.ageMs)];
}

/** Formats `reserved/total`. */
function share(
  { allocated, resources }: NodeView,
  pick: (resources: ResourcesView) => number,
): string {
  if (allocated === null || resources === null) return "-";
  return `${round(pick(allocated))}/${round(pick(resources))}`;
}

function round(value: number): string {
  return String(Math.round(value * 100) / 100);
}

export function printJobs(jobs: readonly JobView[], nowMs: number): void {
  printTable(
    ["NAME", "STATUS", "VERSION", "RUNNING", "UPDATED", "SERVICES"],
    jobs.map((job) => [
      job.name,
      job.status,
      String(job.version),
      runningText(job.services),
      formatAge(nowMs - Date.parse(job.updatedAt)),
      job.services.map((service) => service.name).join(", "),
    ]),
    (row) => jobStyle(jobs[row]?.conditions),
  );
}

export function jobStyle(conditions: JobView["conditions"]): "red" | "yellow" | null {
  const worst = conditions?.find(isProblem);
  return worst === undefined ? null : worst.severity === "critical" ? "red" : "yellow";
}

export function printServices(job: JobView): void {
  printTable(
    ["SERVICE", "RUNNING", "PARTITION", "IMAGE", "MESSAGE"],
    job.services.map((service) => [
      service.name,
      `${service.healthy}/${service.desired}`,
      service.partition,
      service.image ?? "-",
      service.message,
    ]),
    (row) =>
      jobStyle(
        job.conditions?.filter(
          ({ subject }) => subject.name === `${job.name}.${job.services[row]?.name}`,
        ),
      ),
  );
}

export function printConfigs(configs: readonly ConfigView[], nowMs: number): void {
  printTable(
    ["NAME", "JOB", "VERSION", "BYTES", "UPDATED"],
    configs.map((config) => [
      config.name,
      config.job ?? "-",
      String(config.version),
      String(config.sizeBytes),
      formatAge(nowMs - Date.parse(config.updatedAt)),
    ]),
  );
}

export function printTasks(tasks: readonly TaskView[], nowMs: number): void {
  const { header, rows, styles } = taskTable(tasks, nowMs);
  printTable(header, rows, (row) => styles[row] ?? null);
}

export function taskTable(tasks: readonly TaskView[], nowMs: number): Table {
  return {
    header: ["TASK", "SLOT", "STATE", "NODE", "AGE", "PORTS", "MESSAGE"],
    rows: tasks.map((task) => [
      task.id,
      task.slot,
      stateText(task),
      task.nodeName ?? "-",
      formatAge(nowMs - Date.parse(task.createdAt)),
      portsText(
        task.ports.map((port) => (port.mode === "ingress" ? { ...port, address: "*" } : port)),
      ),
      task.message,
    ]),
    styles: tasks.map((task) => taskStyle(verdictOf(task, new Clock(nowMs)))),
  };
}

/** Formats a task's state with its health, its number of starts and its exit code. */
export function stateText(task: TaskView): string {
  const notes = [];
  const state = stateWord(task);
  if (task.healthy !== null && state === "running")
    notes.push(task.healthy ? "healthy" : "not healthy");
  if (task.active === true) notes.push("active");
  if (task.attempts > 1) notes.push(`${task.attempts} starts`);
  if (task.exitCode !== null && task.state !== "running" && task.exitCode !== 0)
    notes.push(`exit ${task.exitCode}`);
  return notes.length === 0 ? state : `${state} (${notes.join(", ")})`;
}

function taskStyle(verdict: Verdict): "red" | "yellow" | "dim" | null {
  if (isTrouble(verdict)) return "red";
  return verdict === "ready" ? null : verdict === "done" ? "dim" : "yellow";
}

/** Compares tasks by job, service and slot number, so that slot 2 comes before slot 10. */
export function bySlot(a: TaskView, b: TaskView): number {
  return (
    compare(a.job, b.job) ||
    compare(a.service, b.service) ||
    slotNumber(a) - slotNumber(b) ||
    compare(b.createdAt, a.createdAt)
  );
}

function slotNumber(task: TaskView): number {
  return Number(task.slot.slice(task.slot.lastIndexOf(".") + 1)) || 0;
}

function compare(a: string, b: string): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}
