import type { ImageSupply, PullContext } from "../../../../runtime/engine.ts";
import type { Engines } from "../../../../runtime/engines.ts";
import type { OrderOf } from "../../../../state/data/records.ts";
import type { Folders } from "../../artifacts/folders.ts";
import type { Vault } from "../../secrets/vault.ts";

export interface ServiceParts {
  readonly engines: Partial<Pick<Engines, "images">>;
  readonly vault: Pick<Vault, "login">;
  readonly supply: ImageSupply;
  readonly folders: Pick<Folders, "provide">;
}

/** Gets images and folders as a task would, so that the services can start at once on this node. */
export async function provideServices(
  { engines, vault, supply, folders }: ServiceParts,
  services: OrderOf<"fetch">["services"],
  signal: AbortSignal,
): Promise<void> {
  const context: PullContext = {
    login: (source) => vault.login(source),
    progress: () => undefined,
    isWanted: () => !signal.aborted,
    supply,
  };
  for (const service of services) {
    const { image } = service;
    if (image !== null) await engines.images?.provide({ ...service, image }, context);
    for (const folder of service.folders ?? []) await folders.provide(folder, context);
    signal.throwIfAborted();
  }
}
