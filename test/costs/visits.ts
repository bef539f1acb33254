/*
 * Counts how many elements of maps, sets and arrays a piece of work visits. It wraps their methods
 * for the time of the work, so the product needs no counters.
 */

/** These call their first argument for each element that they visit. */
const SEARCHES = ["find", "findLast", "findIndex", "findLastIndex", "some", "every"];
const WHOLE = [
  "forEach",
  "map",
  "flatMap",
  "filter",
  "reduce",
  "sort",
  "toSorted",
  "includes",
  "indexOf",
  "flat",
  "join",
];

type Method = (this: { length?: number; size?: number }, ...args: unknown[]) => unknown;

/** `free`: a prototype and its synchronous method, whose visits do not count. */
export async function countVisits(
  work: () => Promise<unknown>,
  free: readonly [object, string],
): Promise<number> {
  let visits = 0;
  const undo: (() => void)[] = [];
  const wrap = (owner: object, name: PropertyKey, wrapper: (method: Method) => Method): void => {
    const method: Method = Reflect.get(owner, name);
    Reflect.set(owner, name, wrapper(method));
    undo.push(() => Reflect.set(owner, name, method));
  };
  const whole = (method: Method): Method =>
    function (...args) {
      visits += this.length ?? this.size ?? 0;
      return Reflect.apply(method, this, args);
    };
  const search = (method: Method): Method =>
    function (test) {
      const counted = (...args: unknown[]): unknown => {
        visits += 1;
        return typeof test === "function" && Reflect.apply(test, undefined, args);
      };
      return method.call(this, counted);
    };
  wrap(
    ...free,
    (method) =>
      function (...args) {
        const before = visits;
        const result = Reflect.apply(method, this, args);
        visits = before;
        return result;
      },
  );
  for (const name of WHOLE) wrap(Array.prototype, name, whole);
  for (const name of SEARCHES) wrap(Array.prototype, name, search);
  for (const owner of [Map.prototype, Set.prototype]) wrap(owner, "forEach", whole);
  for (const sample of [new Map().keys(), new Set().keys(), [].keys()]) {
    wrap(
      Object.getPrototypeOf(sample),
      "next",
      (method) =>
        function () {
          visits += 1;
          return method.call(this);
        },
    );
  }
  try {
    await work();
    return visits;
  } finally {
    undo.forEach((step) => step());
  }
}
