import { readFile } from "node:fs/promises";
import { fault, OrchError } from "../../lib/errors.ts";
import { listInWords } from "../../lib/words.ts";
import { type Architecture, type PackageFile, readPackage } from "../packages/package-file.ts";
import { withTemporaryFolder } from "../temporary-folder.ts";

/** By the output of `uname -m`. A Raspberry Pi may run a 32-bit system on a 64-bit kernel. */
const ARCHITECTURES: Readonly<Record<string, Architecture>> = { x86_64: "amd64", aarch64: "arm64" };

export interface Parcel extends PackageFile {
  readonly bytes: Uint8Array;
}

/** Has the package for each machine: one that the user has named, or a copy of this orch. */
export class Supply {
  readonly #named: readonly Parcel[];
  readonly #copies: Partial<Record<Architecture, Promise<Parcel>>> = {};

  /** Throws OrchError if a file is not an orch package. */
  static async of(paths: readonly string[]): Promise<Supply> {
    const named: Parcel[] = [];
    for (const path of paths) named.push(await parcelOf(await readPackage(path)));
    return new Supply(named);
  }

  private constructor(named: readonly Parcel[]) {
    this.#named = named;
  }

  /**
   * Whoever names a package wants that version, so a copy is sent only if none is named. Throws
   * OrchError invalid if nothing fits.
   */
  async for(machine: string, processor: string, hasApt: boolean): Promise<Parcel> {
    const architecture = ARCHITECTURES[processor];
    if (architecture === undefined) {
      const message = `${machine} has the architecture ${processor}, where orch does not run`;
      throw new OrchError(fault("invalid", message, "Use a 64-bit system on amd64 or arm64."));
    }
    if (this.#named.length === 0) return (this.#copies[architecture] ??= copy(architecture));
    const fitting = this.#named.filter((each) => each.architecture === architecture);
    const parcel = fitting.find(({ kind }) => kind === "archive" || hasApt);
    if (parcel !== undefined) return parcel;
    const offered = this.#named.map((each) => `${each.path} is for ${each.architecture}`);
    const message =
      fitting.length > 0
        ? `${machine} has no apt, so it cannot install a Debian package`
        : `${machine} needs a package for Linux on ${architecture}, but ${listInWords(offered)}`;
    const hint = `Run \`npm run package -- --arch ${architecture}\` in a checkout, and name the .tar.gz from its folder dist. Without --package, orch sends a copy of itself.`;
    throw new OrchError(fault("invalid", message, hint, { architecture }));
  }
}

async function parcelOf(file: PackageFile): Promise<Parcel> {
  return { ...file, bytes: await readFile(file.path) };
}

function copy(architecture: Architecture): Promise<Parcel> {
  return withTemporaryFolder(async (work) => {
    const { ownCopy } = await import("../packages/own-copy.ts");
    const own = await ownCopy(work);
    return parcelOf(await own.pack({ kind: "archive", architecture }));
  });
}
