import { plain, plainJson } from "../../../lib/plain.ts";
import { LABEL_KEY, MAX_LINE } from "../../../state/names.ts";

/** The first release stored any label and any text. Adds what it changes to `corrections`. */
export function allowed(flag: string, stored: string, corrections: string[]): readonly string[] {
  const word = plain(stored).slice(0, MAX_LINE);
  const what = `the stored setting --${flag} ${plainJson(stored)}`;
  if (flag === "label" && !LABEL_KEY.test(stored.split("=")[0] ?? "")) {
    corrections.push(`Dropped ${what}, because a label can no longer have this name`);
    return [];
  }
  if (word !== stored)
    corrections.push(`Changed ${what} to "${word}", because it must be one short line`);
  return [word];
}
