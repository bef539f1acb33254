import { folderSchema } from "../../state/schemas/mount.ts";
import { MAX_VOLUMES } from "../../state/schemas/service.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Reading } from "../document/problem.ts";
import { type Field, listItems, parseWith, readParsed, readSection, refuse } from "./reading.ts";
import { FOLDER } from "./sections.ts";

const HINT = "Mount the folder under `volumes` with `:ro`, and send the file with `orch run`.";

/** Reads `x-orch.folders`, which `orch run` and `orch job export` write for folders that travel. */
export function readFolders(
  reading: Reading,
  field: Field | undefined,
): Pick<ServiceSpec, "folders"> {
  const folders = (field ? listItems(reading, field, MAX_VOLUMES) : []).flatMap((item) => {
    const fields = readSection(reading, item, FOLDER);
    const at = (key: keyof typeof folderSchema.shape): string | null => {
      const value = fields.get(key);
      if (value === undefined) return refuse(reading, item, `a folder needs a ${key}`, HINT);
      return readParsed(reading, value, (text) => parseWith(folderSchema.shape[key], text, HINT));
    };
    const [source, target, content] = [at("source"), at("target"), at("content")];
    return source === null || target === null || content === null
      ? []
      : { source, target, content };
  });
  return folders.length === 0 ? {} : { folders };
}
