import { once } from "node:events";
import { createServer } from "node:net";
import { fault, OrchError } from "../../lib/errors.ts";
import { type Docker, LOCK_CONFIG } from "./docker.ts";
import type { Content } from "./shapes.ts";

/* Only one import may move services. Two could start one service on both sides. */

/** Linux frees the name of an abstract socket when its process ends, even after SIGKILL. */
export async function lockMachine(): Promise<void> {
  if (process.platform !== "linux") return;
  const server = createServer((socket) => socket.destroy())
    .listen("\0orch-import")
    .unref();
  await once(server, "listening").catch(() => {
    throw new OrchError(
      fault("conflict", "Another import is moving services on this machine", "Wait for its end."),
    );
  });
}

/**
 * Keeps other machines out, and returns the function that lets them in again. Call `lockMachine`
 * first, because a lock of the same `machine` counts as that of a killed import. Throws OrchError.
 */
export async function lockSwarm(swarm: Docker, machine: string): Promise<() => Promise<unknown>> {
  const spec = { Name: LOCK_CONFIG, Data: Buffer.from(machine).toString("base64") };
  const { ID } = await swarm
    .call<{ ID: string }>("POST", "/configs/create", spec)
    .catch(async (error: unknown) => {
      const old = await swarm.find<Content>(`/configs/${LOCK_CONFIG}`);
      if (old === null) throw error;
      if (old.Spec.Data === spec.Data) return old;
      const holder = Buffer.from(old.Spec.Data ?? "", "base64").toString();
      const hint = `Wait for its end. If it was killed, repeat it there, or run \`docker config rm ${LOCK_CONFIG}\`.`;
      throw new OrchError(fault("conflict", `Another import has begun on ${holder}`, hint));
    });
  return () => swarm.call("DELETE", `/configs/${ID}`).catch(() => null);
}
