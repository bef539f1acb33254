import type Docker from "dockerode";
import { OrchError } from "../../lib/errors.ts";
import type { ContainerSpec } from "../engine.ts";
import { CALL_MS, textOf, withTimeout } from "./client.ts";
import { imageMissing, platformOf } from "./spec.ts";

/**
 * The time limit for pulling an image, which is long enough for a large image over a slow
 * connection. If it is exceeded, the pull is repeated and continues with the layers that are
 * already there.
 */
const PULL_MS = 15 * 60_000;

/** Pulls an image. Throws OrchError `image-missing` if the engine answers but cannot pull it. */
export async function pull(client: Docker, image: string, spec: ContainerSpec): Promise<void> {
  try {
    await withTimeout(PULL_MS, async (abortSignal) => {
      const progress = await client.pull(image, { abortSignal, ...platformOf(spec) });
      await new Promise<void>((resolve, reject) => {
        client.modem.followProgress(progress, (error) =>
          error === null ? resolve() : reject(error),
        );
      });
    });
  } catch (error) {
    const text = textOf(error);
    if (await answers(client)) throw new OrchError(imageMissing(image, spec.slot, text), error);
    throw error;
  }
}

function answers(client: Docker): Promise<boolean> {
  return withTimeout(CALL_MS, () => client.version()).then(
    () => true,
    () => false,
  );
}
