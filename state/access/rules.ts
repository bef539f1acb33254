import { keysOf } from "../../lib/collections.ts";
import type { Need } from "./grants.ts";

/** A need, and the key of the Compose file that causes it. */
export interface KeyedNeed extends Need {
  readonly key: string;
}

/** The rule for a field whose every value keeps a task inside its job. */
export const FREE = null;

/** A rule for each field of a record, so that the compiler asks for the rule of a new field. */
export type Rules<Whole, Context, Result = Need> = {
  readonly [Field in keyof Required<Whole>]:
    | typeof FREE
    | ((value: NonNullable<Whole[Field]>, whole: Whole, context: Context) => readonly Result[]);
};

/** Applies the rules of the fields that are set. */
export function judge<Whole extends object, Context, Result>(
  rules: Rules<Whole, Context, Result>,
  whole: Whole,
  context: Context,
): readonly Result[] {
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- it joins rule and value
  const ofField = <Field extends keyof Whole>(field: Field): readonly Result[] => {
    const value = whole[field];
    return value === undefined || value === null
      ? []
      : (rules[field]?.(value, whole, context) ?? []);
  };
  return keysOf(whole).flatMap(ofField);
}

export function at(key: string, needs: readonly Need[]): readonly KeyedNeed[] {
  return needs.map((need) => ({ ...need, key }));
}

export function when(isNeeded: boolean, need: Need): readonly Need[] {
  return isNeeded ? [need] : [];
}
