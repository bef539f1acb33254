import { fault, OrchError } from "../../../../lib/errors.ts";
import type { ImageSupply, PullContext } from "../../../../runtime/engine.ts";
import type { Engines } from "../../../../runtime/engines.ts";
import type { OrderOf } from "../../../../state/data/records.ts";
import { type LocalNode, readJob } from "../../../local-node.ts";
import type { Folders } from "../../artifacts/folders.ts";
import type { Vault } from "../../secrets/vault.ts";

const READ_MS = 15_000;

export interface ServiceParts {
  readonly loop: LocalNode;
  readonly engines: Partial<Pick<Engines, "images">>;
  readonly vault: Pick<Vault, "login">;
  readonly supply: ImageSupply;
  readonly folders: Pick<Folders, "provide">;
}

/** Gets images and folders as a task would, so that the services can start at once on this node. */
export async function provideServices(
  { loop, engines, vault, supply, folders }: ServiceParts,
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
