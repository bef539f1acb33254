import { z } from "zod";
import {
  imageRemovalSchema,
  type ImageRemovalView,
  type ImageView,
} from "../../../contract/artifacts.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { someInWords } from "../../../lib/words.ts";
import type { Asker } from "../../network/peers/request.ts";
import { imageViews, isCalled } from "./image-list.ts";
import type { Keeper, KeeperParts } from "./keeper.ts";

/** A question to the manager. Null as `remove` only lists the images, as `kept`. */
export const CATALOG = {
  schema: z.object({ kind: z.literal("catalog"), remove: z.string().nullable() }),
  answer: imageRemovalSchema,
} as const;

type CatalogParts = Pick<KeeperParts, "peers" | "artifacts" | "inventory" | "carryOut"> & {
  readonly keeper: Pick<Keeper, "replan" | "messageOf">;
};

/** Lists and removes the images of the cluster for a user. All methods throw OrchError. */
export class Catalog {
  readonly #parts: CatalogParts;
  readonly #asker: Asker<z.infer<typeof CATALOG.schema>, ImageRemovalView>;

  constructor(parts: CatalogParts) {
    this.#parts = parts;
    this.#asker = parts.peers.question(CATALOG, ({ remove }) => this.#answer(remove));
  }

  async list(): Promise<readonly ImageView[]> {
    return (await this.#ask(null)).kept;
  }

  async remove(name: string): Promise<ImageRemovalView> {
    const { removed, kept } = await this.#ask(name);
    if (removed.length > 0) return { removed, kept };
    const jobs = [...new Set(kept.flatMap((each) => each.jobs))];
    const hint =
      "An image stays while a job runs it, or would after a rollback, also under another name.";
    throw new OrchError(
      jobs.length === 0
        ? fault("not-found", `No node holds an image "${name}"`, "`orch image ls` shows them.")
        : fault("conflict", `${name} is needed by ${someInWords(jobs)}`, hint, { jobs }),
    );
  }

  #ask(remove: string | null): Promise<ImageRemovalView> {
    return this.#parts.inventory.askManager(this.#asker, { kind: "catalog", remove });
  }

  async #answer(name: string | null): Promise<ImageRemovalView> {
    const { artifacts, inventory, keeper, carryOut } = this.#parts;
    // The jobs are read last, because one may be submitted while the nodes answer.
    const { held } = await inventory.stock(name !== null);
    const wants = await inventory.wants();
    const views = imageViews(
      held,
      wants,
      (node) => artifacts.named(node).name,
      (key) => keeper.messageOf(key),
    );
    // What the user is about to see as missing should not wait for the next check.
    void keeper.replan();
    if (name === null) return { removed: [], kept: views };
    for (const each of held) {
      const { kind, key, architecture } = each.manifest;
      if (kind !== "image" || !isCalled(each.manifest, name) || wants.get(key)?.isNeeded) continue;
      for (const node of each.nodes)
        await carryOut({ kind: "drop", node, held: each, key, architecture });
    }
    const called = views.filter((view) => isCalled(view, name));
    return {
      removed: called.filter(({ isNeeded }) => !isNeeded),
      kept: called.filter(({ isNeeded }) => isNeeded),
    };
  }
}
