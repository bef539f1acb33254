/** Nothing waits for a port of a task that has run for this long. Perhaps only a leader listens. */
export const PORT_WAIT_MS = 120_000;

/** The part of a task's view that the API and the CLI both judge by. */
interface Task {
  readonly state: string;
  readonly desired: string;
  readonly healthy: boolean | null;
  readonly ports: readonly { readonly container: number; readonly protocol: string }[];
}

/** Whether a task runs, and no health check says whether it is ready. */
export function isUnchecked({ state, desired, healthy }: Task): boolean {
  return state === "running" && desired === "running" && healthy === null;
}

/** The published TCP ports of an unchecked task, and those of its service's routes. */
export function portsToWatch(
  task: Task,
  routes: readonly { readonly port: number; readonly redirect?: string | undefined }[] = [],
): readonly number[] {
  if (!isUnchecked(task)) return [];
  const tcp = task.ports.filter(({ protocol }) => protocol === "tcp");
  return [
    ...new Set([
      ...tcp.map(({ container }) => container),
      ...routes.flatMap(({ port, redirect }) => (redirect ? [] : port)),
    ]),
  ];
}
