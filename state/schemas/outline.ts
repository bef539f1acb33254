import { z } from "zod";
import { isObject } from "../../lib/json.ts";

type Test = (value: unknown) => boolean;

/**
 * A fast check of an object's fields. It returns the name of the first field that is missing or has
 * a wrong type, or null if there is none. It does not check the content of texts, lists and
 * objects.
 */
export type Outline = (value: object) => string | null;

export function outlineOf(schema: z.ZodObject): Outline {
  const tests = Object.entries(schema.shape).map(([name, field]) => [name, testOf(field)] as const);
  return (value) => {
    const wrong = tests.find(([name, test]) => !test(Reflect.get(value, name)));
    return wrong === undefined ? null : wrong[0];
  };
}

function testOf(field: z.core.$ZodType): Test {
  if (field instanceof z.ZodNullable) {
    const test = testOf(field.unwrap());
    return (value) => value === null || test(value);
  }
  if (field instanceof z.ZodString) return (value) => typeof value === "string";
  if (field instanceof z.ZodNumber) return Number.isSafeInteger;
  if (field instanceof z.ZodArray) return Array.isArray;
  if (field instanceof z.ZodObject) return isObject;
  if (field instanceof z.ZodLiteral) {
    const values: ReadonlySet<unknown> = field.values;
    return (value) => values.has(value);
  }
  const fits: Test = (value) => z.safeParse(field, value).success;
  const mayBeMissing = fits(undefined);
  return (value) => (value === undefined ? mayBeMissing : fits(value));
}
