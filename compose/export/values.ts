/** A part of a Compose file. */
export type Section = Readonly<Record<string, unknown>>;

/** Returns the section without the keys whose value is null, undefined, or an empty list or map. */
export function section(keys: Section): Section {
  return Object.fromEntries(Object.entries(keys).filter(([, value]) => !isEmpty(value)));
}

function isEmpty(value: unknown): boolean {
  if (value === null || value === undefined) return true;
  if (value instanceof Map) return value.size === 0;
  return typeof value === "object" && Object.keys(value).length === 0;
}

/** Returns the value, or null if it is the default. */
export function unless<T>(usual: T, value: T): T | null {
  return value === usual ? null : value;
}

export function durationText(ms: number | null): string | null {
  if (ms === null) return null;
  return ms % 1000 === 0 ? `${ms / 1000}s` : `${ms}ms`;
}

export function sizeText(mib: number | null): string | null {
  return mib === null || mib === 0 ? null : `${mib}m`;
}

export function modeText(mode: number | null | undefined): string | null {
  return mode === null || mode === undefined ? null : `0${mode.toString(8)}`;
}
