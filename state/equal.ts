/** Whether two values are equal as JSON. The order of fields does not matter. */
export function same(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return false;
  if (Array.isArray(a) || Array.isArray(b)) {
    if (!Array.isArray(a) || !Array.isArray(b) || a.length !== b.length) return false;
    return a.every((item, i) => same(item, b[i]));
  }
  const keys = Object.keys(a);
  return keys.length === Object.keys(b).length && keys.every((key) => hasSameField(a, b, key));
}

/** Whether `b` also has this field of `a`, with an equal value. */
export function hasSameField(a: object, b: object, key: string): boolean {
  return Object.hasOwn(b, key) && same(Reflect.get(a, key), Reflect.get(b, key));
}
