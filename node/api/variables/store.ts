import { z } from "zod";
import type { KeptVariables, VariablesChange } from "../../../contract/jobs/variables.ts";
import { keptSchema } from "../../../contract/jobs/variables.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";

/*
 * The content of the secret with a job's variables. An entry is in effect once the job runs with
 * its revision, so a change and its deployment succeed, fail and go back together. A change that is
 * only stored has the revision 0. See decision 0152.
 */

/** How many values of one variable a rollback can reach. */
const MAX_VALUES = 10;

const entrySchema = z.object({ file: z.string(), name: z.string(), value: z.string().nullable() });
export const storeSchema = z.object({
  /** The oldest comes first. */
  entries: z.array(entrySchema.extend({ revision: z.int() })),
  imported: keptSchema.shape.imported,
});
export interface Store extends DataOf<typeof storeSchema> {}
export interface Entry extends DataOf<typeof entrySchema> {}

export const EMPTY_STORE: Store = { entries: [], imported: [] };

function keyOf({ file, name }: Entry): string {
  return `${file}\0${name}`;
}

export function inEffect({ entries, imported }: Store, revision: number): KeptVariables {
  const last = new Map(
    entries.filter((it) => it.revision <= revision).map((it) => [keyOf(it), it]),
  );
  const variables = [...last.values()].flatMap(({ file, name, value }) =>
    value === null ? [] : { file, name, value },
  );
  return { variables, imported };
}

/** The variables of `own` replace those of `base` with their names. */
export function merged(base: KeptVariables, own: KeptVariables): KeptVariables {
  const isOwn = ({ file }: { readonly file: string }): boolean =>
    own.imported.some((each) => each.file === file);
  const all = [...base.variables.filter((each) => !isOwn(each)), ...own.variables];
  return {
    variables: [...new Map(all.map((each) => [keyOf(each), each])).values()],
    imported: [...base.imported.filter((each) => !isOwn(each)), ...own.imported],
  };
}

/** Returns the entries by which a change differs from the present variables. */
export function differences(
  present: KeptVariables,
  { file, values, whole }: VariablesChange,
): readonly Entry[] {
  const old = new Map(
    present.variables.flatMap((it) => (it.file === file ? [[it.name, it.value]] : [])),
  );
  const wanted = new Map<string, string | null>(
    whole ? old.keys().map((name) => [name, null]) : [],
  );
  for (const [name, value] of Object.entries(values)) wanted.set(name, value);
  return [...wanted].flatMap(([name, value]) =>
    value === (old.get(name) ?? null) ? [] : { file, name, value },
  );
}

/** Adds a change with the revision `next`, and forgets those that a rollback has taken back. */
export function withChange(
  store: Store,
  change: VariablesChange,
  { present, next }: Readonly<Record<"present" | "next", number>>,
): Store {
  const { file, whole } = change;
  const added = differences(inEffect(store, present), change);
  const replaced = new Set(next === 0 ? added.map(keyOf) : []);
  const all = [
    ...store.entries.filter((each) => each.revision <= present && !replaced.has(keyOf(each))),
    ...added.map((each) => Object.assign({ revision: next }, each)),
  ];
  const entries = [...Map.groupBy(all, keyOf).values()].flatMap((values) => {
    const [oldest, ...later] = values.slice(-MAX_VALUES);
    if (oldest === undefined || oldest.value === null) return later;
    return [values.length > MAX_VALUES ? { ...oldest, revision: 0 } : oldest, ...later];
  });
  const others = store.imported.filter((each) => whole === undefined || each.file !== file);
  const isImport = whole === "dotenv" || whole === "raw";
  return { entries, imported: isImport ? [...others, { file, isRaw: whole === "raw" }] : others };
}
