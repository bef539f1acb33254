/**
 * Returns the values at a path such as `HostConfig.Mounts.*.Type`. As Docker does, it ignores the
 * case of names and leaves out zero values.
 */
export function valuesAt(body: unknown, path: string): readonly unknown[] {
  return sentAt(body, path).filter((value) =>
    typeof value === "object" ? entriesOf(value).length > 0 : Boolean(value),
  );
}

/** The same with the zero values. */
export function sentAt(body: unknown, path: string): readonly unknown[] {
  let values = [body];
  for (const step of path.toLowerCase().split(".")) {
    values = values
      .flatMap(entriesOf)
      .filter(([name]) => step === "*" || name.toLowerCase() === step)
      .map(([, value]) => value);
  }
  return values;
}

function entriesOf(value: unknown): [string, unknown][] {
  return typeof value === "object" && value !== null ? Object.entries(value) : [];
}
