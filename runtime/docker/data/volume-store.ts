import { setTimeout as delay } from "node:timers/promises";
import type Docker from "dockerode";
import { z } from "zod";
import { fault, OrchError } from "../../../lib/errors.ts";
import { STACK_LABEL } from "../../../state/swarm/names.ts";
import type { EngineVolume, EngineVolumes } from "../../engine.ts";
import { channelFault } from "../channels.ts";
import { CALL_MS, statusOf, textOf, withTimeout } from "../client.ts";
import { MIRROR_VOLUME } from "../../../state/data/mirror-sets.ts";

/** The containers of a removed job go a moment after its record. */
const RELEASE_MS = 10_000;
const RETRY_MS = 200;
/** A volume with many files takes long to delete. */
const REMOVE_MS = 600_000;

const texts = z.record(z.string(), z.string()).nullish();
const listSchema = z.object({
  Volumes: z.array(z.object({ Name: z.string(), Labels: texts, Options: texts })).nullish(),
});

/** Lists and removes the volumes of a Docker engine. */
export function dockerVolumes(client: Docker): EngineVolumes {
  return {
    list: () => list(client).catch((error: unknown) => Promise.reject(channelFault(error))),
    remove: (name) => remove(client, name),
  };
}

async function list(client: Docker): Promise<readonly EngineVolume[]> {
  const answer = await withTimeout(CALL_MS, (abortSignal) => client.listVolumes({ abortSignal }));
  return (listSchema.parse(answer).Volumes ?? [])
    .filter(({ Name }) => !/^[0-9a-f]{64}$/u.test(Name) && !MIRROR_VOLUME.test(Name))
    .map(({ Name, Labels, Options }) => ({
      name: Name,
      stack: Labels?.[STACK_LABEL] ?? null,
      device: Options?.["device"] ?? null,
    }));
}

async function remove(client: Docker, name: string): Promise<void> {
  const untilMs = performance.now() + RELEASE_MS;
  for (;;) {
    try {
      await withTimeout(REMOVE_MS, (abortSignal) => client.getVolume(name).remove({ abortSignal }));
      return;
    } catch (error) {
      if (statusOf(error) === 404) return;
      if (statusOf(error) !== 409) throw channelFault(error);
      const message = `The engine keeps the volume ${name}: ${textOf(error)}`;
      const hint = `\`docker ps --all --filter volume=${name}\` on its node shows what uses it.`;
      if (performance.now() > untilMs) throw new OrchError(fault("conflict", message, hint), error);
    }
    await delay(RETRY_MS);
  }
}
