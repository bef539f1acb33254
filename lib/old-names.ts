/**
 * Names that a release had and that were changed later. They keep working, but the help and the
 * documents show only the new names. Never remove one: test/releases/ lists what each release had.
 */

type OldNames = Readonly<Record<string, string>>;

/** The old name of a node's setting, by its new name. It is a flag, a variable and a key. */
export const OLD_SETTINGS: OldNames = { "mass-failure-percent": "brake" };

/** The old name of a metric, by its new name. */
export const OLD_METRICS: OldNames = {
  orch_inputs_total: "orch_events_total",
  orch_non_members_refused_total: "orch_strangers_refused_total",
};

/** For each shape of the API's answers: the old name of a field, by its new name. */
export const OLD_FIELDS: Readonly<Record<string, OldNames>> = {
  Cluster: { massFailureHold: "brake" },
  Node: { undialable: "hidden", suspectedBy: "missedBy" },
};

/**
 * Returns settings with new names in place of old ones. If both have a value, the new name wins.
 * `keyOf` turns the name of a setting into its key in `values`.
 */
export function withNewSettings<T>(
  values: Readonly<Record<string, T>>,
  keyOf: (name: string) => string = (name) => name,
): Readonly<Record<string, T>> {
  const renamed = new Map(Object.entries(values));
  for (const [name, oldName] of Object.entries(OLD_SETTINGS)) {
    const old = renamed.get(keyOf(oldName));
    renamed.delete(keyOf(oldName));
    if (old !== undefined && (renamed.get(keyOf(name)) ?? "") === "") renamed.set(keyOf(name), old);
  }
  return Object.fromEntries(renamed);
}

/** Returns an answer of this shape, or a list of them, with its fields under both names. */
export function withOldFields(shape: string, answer: unknown): unknown {
  const names = OLD_FIELDS[shape];
  if (names === undefined || typeof answer !== "object" || answer === null) return answer;
  if (Array.isArray(answer)) return answer.map((item) => withOldFields(shape, item));
  const old = Object.entries(answer).flatMap(([name, value]) => {
    const oldName = Object.hasOwn(names, name) ? names[name] : undefined;
    return oldName === undefined ? [] : [[oldName, value] as const];
  });
  return { ...answer, ...Object.fromEntries(old) };
}
