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

  temporary(): string {
    const tag = `${TRAVEL_HOST}/build:${randomUUID()}`;
    this.#temporary.push(tag);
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
