/** The part of a task's view that the API and the CLI both judge by. */
interface Task {
  readonly state: string;
  readonly desired: string;
  readonly healthy: boolean | null;
  readonly ports: readonly { readonly container: number; readonly protocol: string }[];
}

/** The published TCP ports of a running task, if no health check says whether it is ready. */
export function portsToWatch({ state, desired, healthy, ports }: Task): readonly number[] {
  if (state !== "running" || desired !== "running" || healthy !== null) return [];
  const tcp = ports.filter(({ protocol }) => protocol === "tcp");
  return [...new Set(tcp.map(({ container }) => container))];
}
