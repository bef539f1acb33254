const UNITS = [
  ["d", 86_400, 2],
  ["h", 3_600, 1],
  ["min", 60, 1],
] as const;

export function duration(ms: number): string {
  const seconds = Math.max(0, Math.floor(ms / 1_000));
  const [unit, unitS] = UNITS.find(([, each, least]) => seconds >= each * least) ?? ["s", 1];
  return `${Math.floor(seconds / unitS)} ${unit}`;
}

const CLOCK = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const MINUTE = new Intl.DateTimeFormat("en-GB", { timeStyle: "short" });
const NUMBER = new Intl.NumberFormat("en-GB", { maximumSignificantDigits: 3 });

/** The time of day in the user's zone. */
export function clock(time: string | number): string {
  return CLOCK.format(new Date(time));
}

export function minute(time: number): string {
  return MINUTE.format(time);
}

export function rate(perS: number): string {
  return perS > 0 && perS < 0.001 ? "< 0.001/s" : `${NUMBER.format(perS)}/s`;
}

export function latency(ms: number): string {
  return ms >= 1_000 ? `${NUMBER.format(ms / 1_000)} s` : `${Math.round(ms)} ms`;
}

export function share(part: number, whole: number): string {
  return `${NUMBER.format(Number(((100 * part) / whole).toPrecision(2)))} %`;
}

export function number(value: number): string {
  return value.toLocaleString("en-GB");
}

export function memory(mib: number): string {
  if (mib >= 2 ** 20) return `${NUMBER.format(mib / 2 ** 20)} TiB`;
  return mib >= 1_024 ? `${NUMBER.format(mib / 1_024)} GiB` : `${NUMBER.format(mib)} MiB`;
}

export function size(bytes: number | null = null): string | null {
  if (bytes === null) return null;
  if (bytes < 1_024) return `${NUMBER.format(bytes)} B`;
  return bytes < 2 ** 20 ? `${NUMBER.format(bytes / 1_024)} KiB` : memory(bytes / 2 ** 20);
}

export function cores(cpuMilli: number): string {
  if (cpuMilli > 0 && cpuMilli < 1) return "< 0.001 cores";
  return `${NUMBER.format(cpuMilli / 1_000)} ${cpuMilli === 1_000 ? "core" : "cores"}`;
}
