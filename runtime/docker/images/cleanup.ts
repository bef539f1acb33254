import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { hostname } from "node:os";
import { dirname, join } from "node:path";
import type Docker from "dockerode";
import { z } from "zod";
import { replaceFileNow } from "../../../io/files.ts";
import { parseImage } from "../../../state/services/image.ts";
import type { EngineStorage } from "../../engine.ts";
import type { Owner } from "../../owner.ts";
import { CALL_MS, statusOf, textOf, withTimeout } from "../client.ts";

/**
 * How often unused images are looked for, and how long they are kept. Even under disk pressure an
 * image stays for a moment, because its first container is created only after the pull.
 */
const USUAL = { everyMs: 10 * 60_000, keptMs: 24 * 3_600_000 };
const URGENT = { everyMs: 15_000, keptMs: 30_000 };
/** A mirror asks for the images of its services more often than this. */
const RESERVED_MS = 120_000;

const pulledSchema = z.object({
  /** The name of the last pull. */
  name: z.string(),
  /** The tags that pulls have given the image. */
  tags: z.array(z.string()),
  usedAtMs: z.number(),
});
type Pulled = z.infer<typeof pulledSchema>;

const CONTAINERD_CONFIG = "/etc/containerd/config.toml";

const infoSchema = z.object({
  Name: z.string(),
  DockerRootDir: z.string(),
  DriverStatus: z.array(z.array(z.string())).catch([]),
  Containerd: z.object({ Address: z.string() }).catch({ Address: "" }),
});

const names = z.array(z.string()).catch([]);
const imageSchema = z.object({ Id: z.string(), RepoTags: names, RepoDigests: names });
type Image = z.infer<typeof imageSchema>;

/**
 * Knows which images this node has pulled or loaded, and removes unused ones. An image has no
 * place for a label, so the list is a file of the node. See decision 0044.
 */
export class DockerStorage implements EngineStorage {
  readonly #client: Docker;
  readonly #path: string;
  /** By the id of the image. */
  readonly #pulled: Map<string, Pulled>;
  /** When each image was last reserved, by its id. */
  readonly #reserved = new Map<string, number>();
  #lookedAtMs = 0;

  constructor(client: Docker, { folder }: Pick<Owner, "folder">) {
    this.#client = client;
    this.#path = join(folder, "runtime", "pulled-images.json");
    this.#pulled = readPulled(this.#path);
  }

  async folder(): Promise<string | null> {
    return (await this.folders())[0] ?? null;
  }

  async folders(): Promise<readonly string[]> {
    const info = infoSchema.parse(await withTimeout(CALL_MS, () => this.#client.info()));
    if (info.Name !== hostname()) return [];
    const config = await readFile(CONTAINERD_CONFIG, "utf8").catch(() => "");
    return [info.DockerRootDir, ...containerdFolders(info, config)];
  }

  /** Calls `pull`, and remembers the image `name` if the engine did not have it before. */
  async pulling(name: string, pull: () => Promise<void>): Promise<void> {
    // A pull must not fail only because a busy engine needs long to list its images.
    const before = await withTimeout(CALL_MS, (abortSignal) =>
      this.#client.listImages({ all: true, abortSignal }),
    ).catch(() => null);
    await pull();
    const image = await this.#inspect(name).catch(() => null);
    if (before === null || image === null) return;
    const tags = parseImage(name).digest === null ? [fullTag(name)] : [];
    // If the pull has moved an operator's tag, the operator still needs an image with that tag.
    const isOperators = before.some(({ Id, RepoTags }) => {
      const ownTags = this.#pulled.get(Id)?.tags;
      if (ownTags === undefined && Id === image.Id) return true;
      return (RepoTags ?? [])
        .map(fullTag)
        .some((tag) => tags.includes(tag) && ownTags?.includes(tag) !== true);
    });
    if (isOperators) return;
    const all = new Set([...(this.#pulled.get(image.Id)?.tags ?? []), ...tags]);
    this.#pulled.set(image.Id, { name, tags: [...all], usedAtMs: Date.now() });
    this.#save();
  }

  /** Lets the image count as used for a while, because a task may have to start with it. */
  async reserve(name: string): Promise<void> {
    const id = (await this.#inspect(name))?.Id;
    if (id !== undefined) this.#reserved.set(id, Date.now());
  }

  async removeImages(isUrgent: boolean, nowMs: number): Promise<readonly string[]> {
    const { everyMs, keptMs } = isUrgent ? URGENT : USUAL;
    // The date may have been set back.
    const isOver = (sinceMs: number, ms: number): boolean => Math.abs(nowMs - sinceMs) >= ms;
    if (this.#pulled.size === 0 || !isOver(this.#lookedAtMs, everyMs)) return [];
    this.#lookedAtMs = nowMs;
    const containers = await withTimeout(CALL_MS, (abortSignal) =>
      this.#client.listContainers({ all: true, abortSignal }),
    );
    const used = new Set(containers.map(({ ImageID }) => ImageID));
    for (const [id, atMs] of this.#reserved)
      if (isOver(atMs, RESERVED_MS)) this.#reserved.delete(id);
      else used.add(id);
    const removed: string[] = [];
    for (const [id, pulled] of this.#pulled) {
      const image = await this.#inspect(id);
      if (image === null) this.#pulled.delete(id);
      else if (used.has(id) || hasOtherTag(image, pulled)) pulled.usedAtMs = nowMs;
      else if (isOver(pulled.usedAtMs, keptMs) && (await this.#remove(image))) {
        this.#pulled.delete(id);
        removed.push(pulled.name);
      }
    }
    this.#save();
    return removed;
  }

  /**
   * Returns whether the image is gone. The removal is never forced, so the engine refuses it if a
   * container or another image needs the image.
   */
  async #remove({ Id, RepoTags, RepoDigests }: Image): Promise<boolean> {
    const refusalOf = (name: string): Promise<string> =>
      withTimeout(CALL_MS, () => this.#client.getImage(name).remove({ noprune: true })).then(
        () => "",
        textOf,
      );
    if (/multiple repositories|more than one tag/u.test(await refusalOf(Id))) {
      for (const name of [...RepoTags, ...RepoDigests]) await refusalOf(name);
    }
    return (await this.#inspect(Id)) === null;
  }

  async #inspect(name: string): Promise<Image | null> {
    try {
      return imageSchema.parse(
        await withTimeout(CALL_MS, () => this.#client.getImage(name).inspect()),
      );
    } catch (error) {
      if (statusOf(error) === 404) return null;
      throw error;
    }
  }

  #save(): void {
    try {
      if (!existsSync(dirname(this.#path))) mkdirSync(dirname(this.#path), { mode: 0o700 });
      const text = JSON.stringify(Object.fromEntries(this.#pulled));
      replaceFileNow(this.#path, text, { sync: "nothing" });
    } catch {
      // The disk may be full. The list in memory still works, and is saved again after each check
      // for unused images.
    }
  }
}

/**
 * Where the containerd store keeps images and the files of containers. The engine does not tell, so
 * this reads `config`, the text of containerd's configuration file.
 */
export function containerdFolders(
  { DockerRootDir, DriverStatus, Containerd }: z.infer<typeof infoSchema>,
  config: string,
): readonly string[] {
  if (!usesContainerd({ DriverStatus })) return [];
  // An engine that has started its own containerd keeps the socket in a folder of its own.
  if (/(?<!^|^\/run|^\/var\/run)\/containerd\/containerd\.sock$/u.test(Containerd.Address))
    return [join(DockerRootDir, "containerd")];
  const [top = ""] = config.split(/^\s*\[/mu);
  return [/^\s*root\s*=\s*["'](.+?)["']/mu.exec(top)?.[1] ?? "/var/lib/containerd"];
}

/** Whether the engine with this answer to `info` has the containerd store. */
export function usesContainerd(info: unknown): boolean {
  const { DriverStatus } = infoSchema.pick({ DriverStatus: true }).parse(info);
  return DriverStatus.flat().includes("io.containerd.snapshotter.v1");
}

/** A missing or damaged file counts as empty, so that no image is removed by mistake. */
function readPulled(path: string): Map<string, Pulled> {
  try {
    const json: unknown = JSON.parse(readFileSync(path, "utf8"));
    return new Map(Object.entries(z.record(z.string(), pulledSchema).parse(json)));
  } catch {
    return new Map();
  }
}

/** Whether somebody else has tagged the image. Some engines also list digests among the tags. */
function hasOtherTag({ RepoTags }: Image, { tags }: Pulled): boolean {
  return RepoTags.some((tag) => !tag.includes("@") && !tags.includes(fullTag(tag)));
}

function fullTag(name: string): string {
  const { repository, tag } = parseImage(name);
  return `${repository}:${tag}`;
}
