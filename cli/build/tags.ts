import { randomUUID } from "node:crypto";
import { TRAVEL_HOST } from "../../state/services/image.ts";
import { docker } from "./docker.ts";

/**
 * Gives each build a tag that no other build has. It finds the image afterwards, without a file
 * that Docker's client must share with orch, and keeps the image if other builds take its names.
 */
export class BuildTags {
  readonly #temporary: string[] = [];
  #naming: Promise<unknown> = Promise.resolve();
  readonly #cache: string | null;

  /**
   * On a node, the images stay as tags of `cache`. They get no other name, because a build could
   * otherwise replace the image of another job.
   */
  constructor(cache: string | null = null) {
    this.#cache = cache;
  }

  get givesNames(): boolean {
    return this.#cache === null;
  }

  temporary(): string {
    const tag = `${this.#cache ?? `${TRAVEL_HOST}/build`}:${randomUUID()}`;
    if (this.givesNames) this.#temporary.push(tag);
    return tag;
  }

  /**
   * Gives an image its names, and returns why that has failed, or null. Calls take turns, because
   * the containerd store refuses one of two that create the same tag.
   */
  name(image: string, names: readonly string[]): Promise<string | null> {
    const named = this.#naming.then(async () => {
      for (const name of names) {
        const words = ["tag", "--", image, name];
        // Another command may have created the tag at the same moment.
        const failure = (await docker(words)).failure && (await docker(words)).failure;
        if (failure !== null) return failure;
      }
      return null;
    });
    this.#naming = named;
    return named;
  }

  /** Removes the temporary tags. A build that has failed has none, which is no error. */
  async remove(): Promise<void> {
    const tags = this.#temporary.splice(0);
    if (tags.length > 0) await docker(["image", "rm", "--no-prune", "--", ...tags]);
  }
}
