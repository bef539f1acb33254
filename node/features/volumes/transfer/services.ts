import { fault, OrchError } from "../../../../lib/errors.ts";
import type { PullContext } from "../../../../runtime/engine.ts";
import type { OrderOf } from "../../../../state/data/records.ts";
import type { FeatureParts } from "../../../build-features.ts";
import type { Supplies } from "../../../event-loop.ts";
import { readJob } from "../../../local-node.ts";

const READ_MS = 15_000;

/** Gets images and folders as a task would, so that the services can start at once on this node. */
export async function provideServices(
  { loop, engines, vault, supply, folders }: FeatureParts & Pick<Supplies, "supply" | "folders">,
  services: OrderOf<"fetch">["services"],
  signal: AbortSignal,
): Promise<void> {
  const context: PullContext = {
    login: (source) => vault.login(source),
    progress: () => undefined,
    isWanted: () => !signal.aborted,
    supply,
  };
  for (const { job, service } of services) {
    const found = await readJob(loop, job, READ_MS);
    if (found === undefined) {
      const message = `Job ${job} was removed, or no manager answers`;
      throw new OrchError(fault("not-found", message, "Try again."));
    }
    const spec = found.spec.services.find(({ name }) => name === service);
    if (spec === undefined) continue;
    const { image } = spec;
    if (image !== null)
      await engines.images?.provide({ ...spec, image, slot: `${job}.${service}` }, context);
    for (const folder of spec.folders ?? []) await folders.provide(folder, context);
    signal.throwIfAborted();
  }
}
