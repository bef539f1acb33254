import { mkdirSync, writeFileSync } from "node:fs";
import type { Server } from "../../test/fixtures/servers/server.ts";

/** The data on which the operations are timed. */
export interface Shape {
  readonly title: string;
  readonly volumes: number;
  /** Set for the shapes whose times show how an operation grows with the number of files. */
  readonly files?: number;
  /** Fills the folder of one volume. */
  readonly fill: (server: Server, folder: string) => unknown;
}

export interface Sizes {
  readonly files: number;
  readonly largeMb: number;
  readonly sparseGb: number;
  readonly mounts: number;
}

const FOLDER_FILES = 1_000;
/** A sparse file has this many pieces of 1 MB, at even distances. */
const SPARSE_PIECES = 100;
const MOUNT_FILES = 100;

export function writeSmallFiles(server: Server, folder: string, count: number): void {
  for (let file = 0; file < count; file++) {
    const parent = server.path(`${folder}/${Math.floor(file / FOLDER_FILES)}`);
    if (file % FOLDER_FILES === 0) mkdirSync(parent);
    writeFileSync(`${parent}/${file}`, `${file}\n`);
  }
}

function smallFiles(files: number): Shape {
  const fill: Shape["fill"] = (server, folder) => writeSmallFiles(server, folder, files);
  return { title: `${files} small files`, volumes: 1, files, fill };
}

function by(script: string): Shape["fill"] {
  return (server, folder) => server.sh(`cd ${folder}; ${script}`);
}

/** The shapes by the names that `--shapes` takes. */
export function shapesOf({ files, largeMb, sparseGb, mounts }: Sizes): ReadonlyMap<string, Shape> {
  const sparse = `truncate -s ${sparseGb}GB file; for piece in $(seq 0 ${SPARSE_PIECES - 1}); do
    dd if=/dev/urandom of=file bs=1MB count=1 conv=notrunc status=none \\
      seek=$((piece * ${sparseGb} * 1000 / ${SPARSE_PIECES})); done`;
  const large = `head -c ${largeMb}MB /dev/urandom >file`;
  return new Map([
    ["tenth", smallFiles(Math.ceil(files / 10))],
    ["files", smallFiles(files)],
    ["large", { title: `One file of ${largeMb} MB`, volumes: 1, fill: by(large) }],
    ["sparse", { title: `A sparse file of ${sparseGb} GB`, volumes: 1, fill: by(sparse) }],
    [
      "mounts",
      {
        title: `${mounts} mounts with ${MOUNT_FILES} files each`,
        volumes: mounts,
        fill: (server, folder) => writeSmallFiles(server, folder, MOUNT_FILES),
      },
    ],
  ]);
}
