import type { ScalarTree } from "./tree.ts";

/**
 * How Docker Compose reads values without quotes. It uses a YAML parser for Go, which knows the
 * numbers of YAML 1.1 (`022`, `0b11`, `1_000`) and the booleans of YAML 1.2 (`yes` is a text).
 */

const WORDS: ReadonlyMap<string, boolean | null> = new Map<string, boolean | null>([
  ...["", "~", "null", "Null", "NULL"].map((word) => [word, null] as const),
  ...["true", "True", "TRUE"].map((word) => [word, true] as const),
  ...["false", "False", "FALSE"].map((word) => [word, false] as const),
]);

const FLOAT = /^[-+]?(?:\.\d+|\d+(?:\.\d*)?)(?:[eE][-+]?\d+)?$/;
const WHOLE =
  /^(?<sign>[-+]?)(?:(?<decimal>0|[1-9]\d*)|0[oO]?(?<octal>[0-7]+)|(?<prefixed>0[xX][\da-fA-F]+|0[bB][01]+))$/;
const MAX_WHOLE = 2n ** 64n - 1n;
const MIN_WHOLE = -(2n ** 63n);

/** Returns the value of a text without quotes. A whole number above 2^53 loses digits. */
export function plainValue(source: string): string | number | boolean | null {
  const word = WORDS.get(source);
  if (word !== undefined) return word;
  const number = numberOf(source);
  return number === null ? source : Number(number);
}

/**
 * Converts a value to text as Compose does, for example for the value of a variable: `0x10` becomes
 * `16`, and `1.10` becomes `1.1`. Whole numbers keep all digits. An empty value becomes an empty
 * text.
 */
export function valueText({ value, source }: ScalarTree): string {
  if (value === null) return "";
  if (typeof value !== "number") return String(value);
  const number = numberOf(source) ?? value;
  return typeof number === "bigint" ? String(number) : floatText(number);
}

function numberOf(source: string): bigint | number | null {
  if (!/^[-+.\d]/.test(source)) return null;
  const digits = source.replaceAll("_", "");
  const whole = wholeOf(digits);
  if (whole !== null && whole >= MIN_WHOLE && whole <= MAX_WHOLE) return whole;
  const float = FLOAT.test(digits) ? Number(digits) : Number.NaN;
  return Number.isFinite(float) ? float : null;
}

function wholeOf(digits: string): bigint | null {
  const parts = WHOLE.exec(digits)?.groups;
  if (parts === undefined) return null;
  const { decimal, octal, prefixed, sign } = parts;
  const size = BigInt(decimal ?? prefixed ?? `0o${octal ?? ""}`);
  return sign === "-" ? -size : size;
}

/** Writes a fraction as Go does: in its shortest form, and with an exponent from a million on. */
function floatText(value: number): string {
  const [mantissa = "", power = "0"] = value.toExponential().split("e");
  const exponent = Number(power);
  if (exponent >= -4 && exponent < 6) return Object.is(value, -0) ? "-0" : String(value);
  return `${mantissa}e${exponent < 0 ? "-" : "+"}${String(Math.abs(exponent)).padStart(2, "0")}`;
}
