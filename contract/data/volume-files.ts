import { z } from "zod";
import type { DataOf } from "../../state/schemas/data-of.ts";
import { volumeChoiceSchema } from "./backups.ts";
import { named } from "../common.ts";
import { read } from "../route.ts";

/* Single files of a volume, from a backup or a snapshot. docs/reference/api.md has the messages. */

const text = z.string();

export const filesSchema = named(
  "VolumeFiles",
  volumeChoiceSchema.extend({
    action: z.enum(["list", "download", "restore"]),
    path: text
      .min(1)
      .max(4_096)
      .regex(/^[^\0]*$/, "must be a path")
      .describe("From the top of the volume, or absolute as in its containers"),
    snapshot: text
      .regex(/^(?:\d{1,15}|[0-9a-f]{8,64}|replaced[\w-]{0,40})$/, "must be the id of a snapshot")
      .optional()
      .describe("A backup, a job's snapshot, or the files that a restore has replaced"),
  }),
);
export interface FilesInput extends DataOf<typeof filesSchema> {}

export interface FilesSource {
  readonly kind: "backup" | "snapshot" | "replaced";
  readonly id: string;
  readonly at: string | null;
  readonly target: string | null;
}

export interface FileEntry {
  readonly name: string;
  readonly type: "file" | "folder" | "link" | "other";
  readonly uid: number;
  readonly gid: number;
  readonly bytes: number;
  readonly modifiedAt: string;
}

/** The path of a folder ends with a slash, and `files` counts all that is in it. */
export interface FileChange {
  readonly path: string;
  readonly action: "add" | "replace";
  readonly files: number;
}

/** Where a restore keeps the files that it replaces. */
export interface Aside {
  readonly id: string;
  readonly nodeName: string;
  readonly folder: string;
  /** Null if it replaces none. */
  readonly bytes: number | null;
}

/** One message on stream 2. After `aside`, a restore waits for the client. */
export interface FilesStep {
  readonly source?: FilesSource;
  readonly entry?: FileEntry;
  readonly change?: FileChange;
  readonly aside?: Aside;
}

export const VOLUME_FILES_ROUTES = {
  openVolumeFiles: read({
    path: "/v1/volumes/{name}/files",
    summary: "Lists, downloads or restores single files of a volume's backup or snapshot",
    params: z.strictObject({ name: text.min(1).max(5_000) }),
    answer: { kind: "channel", schema: filesSchema },
    faults: ["no-manager"],
  }),
};
