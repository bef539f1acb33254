import { existsSync } from "node:fs";
import { join, posix } from "node:path";
import { createInterface } from "node:readline";
import { PassThrough } from "node:stream";
import type { Build } from "../../compose/build/build.ts";
import { type Fault, fault, messageOf, OrchError } from "../../lib/errors.ts";
import { bytesAsBlob } from "../../runtime/blobs.ts";
import { type FolderEntry, packEntries } from "../../runtime/folder-archive.ts";
import { parseAnswer } from "../boundary.ts";
import { Channel } from "../client/channel.ts";
import type { Client } from "../client/client.ts";
import { EMPTY_FOLDER, listEntries } from "../folders/listing.ts";
import type { Progress } from "../output/progress.ts";
import { type Built, requireInputs, withBases } from "./builder.ts";
import type { Platform } from "./command.ts";
import { entriesOf } from "./context-hash.ts";
import { rulesIn } from "./inputs.ts";
import { mapPaths } from "./paths.ts";

/** The last line of a runner that has built. */
export interface RemoteResult {
  readonly built?: Readonly<Record<string, readonly Built[]>>;
  readonly fault?: Fault;
}

interface Options {
  readonly buildOn?: string | undefined;
  readonly pull: boolean;
  readonly sends: boolean;
  readonly progress: Progress;
}

/** Like `buildImages`, but a node builds. With `sends`, the cluster has the images afterwards. */
export async function buildRemotely(
  client: Client,
  all: readonly Build[],
  wanted: ReadonlyMap<string, readonly Platform[]>,
  { buildOn: node = "", pull, sends, progress }: Options,
): Promise<ReadonlyMap<string, readonly Built[]>> {
  // A mistyped node is an error even if no image has to be built.
  if (wanted.size === 0) return client.get("/v1/nodes/{id}", { id: node }).then(() => new Map());
  const upload = new ContextUpload();
  const builds = [...withBases(all, wanted).keys()].map((build) => upload.add(build));
  const order = {
    builds,
    wanted: Object.fromEntries(wanted),
    pull,
    sends,
    token: client.endpoint.token,
  };
  const channel = await Channel.openAt(
    client,
    `/v1/nodes/${encodeURIComponent(node)}/build`,
    order,
  );
  const [lines, result] = [new PassThrough(), [] as Uint8Array[]];
  createInterface({ input: lines }).on("line", (line) => progress.note(line));
  try {
    progress.set({ key: node, text: "gets the context" });
    const sent = channel.sendAll(bytesAsBlob(packEntries("", upload.entries))).then(
      () => progress.finish(node),
      (error: unknown) => {
        channel.close();
        throw new OrchError(
          fault("invalid", `Cannot send the context: ${messageOf(error)}`, ""),
          error,
        );
      },
    );
    const read = async (): Promise<void> => {
      for await (const output of channel.outputs()) {
        if (output.kind === "stderr") lines.write(output.data);
        if (output.kind === "stdout") result.push(output.data);
      }
      // A builder that refuses reads no further.
      channel.close();
    };
    await Promise.all([sent, read()]);
  } finally {
    channel.close();
  }
  const answer = parseAnswer<RemoteResult>(
    Buffer.concat(result).toString().split("\n", 1).join(""),
  );
  if (answer.fault !== undefined) throw new OrchError(answer.fault);
  return new Map(Object.entries(answer.built ?? {}));
}

/** Gathers the files of builds into one archive, in which each path has a folder with a number. */
export class ContextUpload {
  readonly entries: FolderEntry[] = [...EMPTY_FOLDER];
  readonly #names = new Map<string, string>();

  /** Returns the build with the paths of the archive. Throws OrchError if a file cannot be read. */
  add(build: Build): Build {
    requireInputs(build);
    const [, named] = build.flags.map((flag) => /^--file=(.*)$/s.exec(flag)).find(Boolean) ?? [];
    const dockerfile = named ?? join(build.context, "Dockerfile");
    const own = build.inline === null && existsSync(`${dockerfile}.dockerignore`);
    // The Dockerfile travels alone, because the context's rules may ignore it.
    const isImplied = named === undefined && build.inline === null && existsSync(dockerfile);
    const flags = isImplied ? [...build.flags, `--file=${dockerfile}`] : build.flags;
    try {
      return mapPaths({ ...build, flags }, (path, kind) => {
        if (kind !== "context") return this.#file(path, kind === "dockerfile" && own);
        const isMain = own && path === build.context;
        return this.#context(
          path,
          isMain ? `${dockerfile}.dockerignore` : join(path, ".dockerignore"),
        );
      });
    } catch (error) {
      const message = `Cannot send the build of ${build.service}: ${messageOf(error)}`;
      throw new OrchError(fault("invalid", message, "", { service: build.service }), error);
    }
  }

  #context(root: string, ignoreFile: string): string {
    return this.#folder(`${root}\0${ignoreFile}`, (name) => {
      const rules = existsSync(ignoreFile) ? rulesIn(ignoreFile) : [];
      const entries = entriesOf(root, [""], [rules]).filter(({ path }) => path !== ".dockerignore");
      for (const entry of entries)
        this.#push(posix.join(name, entry.path), entry, join(root, entry.path));
      // Where Docker's builders disagree about a path, it is sent, and the builder decides.
      if (existsSync(ignoreFile)) this.#pushFile(`${name}/.dockerignore`, ignoreFile);
    });
  }

  #file(path: string, hasIgnoreFile: boolean): string {
    const folder = this.#folder(path, (name) => {
      this.#pushFile(`${name}/file`, path);
      if (hasIgnoreFile) this.#pushFile(`${name}/file.dockerignore`, `${path}.dockerignore`);
    });
    return `${folder}/file`;
  }

  #folder(key: string, fill: (name: string) => void): string {
    return this.#names.getOrInsertComputed(key, () => {
      const name = String(this.#names.size);
      for (const entry of EMPTY_FOLDER) this.#push(name, entry, "");
      fill(name);
      return name;
    });
  }

  #pushFile(name: string, source: string): void {
    const listing = listEntries(source, undefined, () => false);
    if (listing.kind === "obstacle") throw new Error(`it needs ${source}, and ${listing.reason}`);
    for (const entry of listing.entries) this.#push(name, entry, source);
  }

  /** A build gives its files to root anyway. */
  #push(path: string, entry: FolderEntry, source: string): void {
    this.entries.push({ ...entry, path, source, uid: 0, gid: 0 });
  }
}
