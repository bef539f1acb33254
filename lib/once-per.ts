/**
 * Returns a function that computes its result once for each object, and remembers it as long as the
 * object lives. The objects must never change, and the result must follow from the object alone.
 */
export function oncePer<Key extends object, Result extends object | string | number>(
  compute: (key: Key) => Result,
): (key: Key) => Result {
  const results = new WeakMap<Key, Result>();
  return (key) => {
    let result = results.get(key);
    if (result === undefined) results.set(key, (result = compute(key)));
    return result;
  };
}
