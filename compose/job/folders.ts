import type { z } from "zod";
import { folderSchema, seedSchema } from "../../state/schemas/services/mount.ts";
import { MAX_VOLUMES } from "../../state/schemas/services/service.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Reading } from "../document/problem.ts";
import {
  type Field,
  type Fields,
  listItems,
  parseWith,
  readParsed,
  readSection,
  refuse,
} from "./reading.ts";
import { FOLDER, type SectionKeys, SEED } from "./sections.ts";

const HINT = "Mount the folder under `volumes` with `:ro`, and send the file with `orch run`.";

/** Reads `x-orch.folders` and `x-orch.seeds`, which `orch run` and `orch job export` write. */
export function readFolders(
  reading: Reading,
  fields: Fields | null,
): Pick<ServiceSpec, "folders" | "seeds"> {
  const folders = readItems(reading, fields?.get("folders"), FOLDER, folderSchema);
  const seeds = readItems(reading, fields?.get("seeds"), SEED, seedSchema);
  return { ...(folders.length > 0 && { folders }), ...(seeds.length > 0 && { seeds }) };
}

function readItems<Shape extends Record<string, z.ZodType<string | undefined>>>(
  reading: Reading,
  field: Field | undefined,
  keys: SectionKeys,
  schema: z.ZodObject<Shape, z.core.$strict>,
): z.output<typeof schema>[] {
  return (field ? listItems(reading, field, MAX_VOLUMES) : []).flatMap((item) => {
    const fields = readSection(reading, item, keys);
    const rules = Object.entries(schema.shape).filter(
      ([key, rule]) => fields.get(key) !== undefined || !rule.safeParse(undefined).success,
    );
    const entries = rules.map(([key, rule]) => {
      const value = fields.get(key);
      if (value === undefined) return [key, refuse(reading, item, `a folder needs a ${key}`, HINT)];
      return [key, readParsed(reading, value, (text) => parseWith(rule, text, HINT))];
    });
    const { data } = schema.safeParse(Object.fromEntries(entries));
    return data === undefined ? [] : [data];
  });
}
