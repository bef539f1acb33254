import { MIRROR_RUN_FOLDER } from "../../state/data/mirror-sets.ts";

/** The two folders of a mirror set on a node. docs/internals/mirrors.md lists their files. */
export interface SetFolders {
  /** It has the image and its note. An uninstallation leaves it. */
  readonly disk: string;
  /** It has the mounts, sockets and keys, and is empty after a reboot. */
  readonly run: string;
}

export function foldersOf(set: string): SetFolders {
  return { disk: `/var/lib/orch-mirrors/${set}`, run: `${MIRROR_RUN_FOLDER}/${set}` };
}

/** It has the owner's files of one link, and goes when that is released. */
export function linkOf({ run }: SetFolders): string {
  return `${run}/path/link`;
}
