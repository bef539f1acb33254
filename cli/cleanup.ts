const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

/** Calls `cleanUp` when `work` ends, also if Ctrl-C or an exit ends it. It may be called twice. */
export async function withCleanup<T>(cleanUp: () => void, work: () => Promise<T>): Promise<T> {
  const end = (): void => {
    for (const signal of SIGNALS) process.off(signal, interrupt);
    process.off("exit", end);
    cleanUp();
  };
  const interrupt = (signal: NodeJS.Signals): void => {
    end();
    if (process.listenerCount(signal) === 0) process.kill(process.pid, signal);
  };
  for (const signal of SIGNALS) process.on(signal, interrupt);
  process.on("exit", end);
  try {
    return await work();
  } finally {
    end();
  }
}
