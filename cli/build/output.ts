import type { ProgressLine } from "../output/progress-lines.ts";

type Step = Omit<ProgressLine, "key">;

/** `#7 [web 2/5] RUN make` from buildx, and `Step 2/5 : RUN make` from the old builder. */
const STEP = /^(?:#\d+ \[(?:[^\s\]]+ )* *(\d+)\/(\d+)\]|Step (\d+)\/(\d+) :) (.*)/;
const SIZE = String.raw`([\d.]+) ?([kMG]?)B`;
const CONTEXT = new RegExp(
  `^(?:#\\d+ transferring context:|Sending build context to Docker daemon) +${SIZE}`,
);
const DOWNLOAD = new RegExp(`^#\\d+ sha256:\\w+ ${SIZE} / ${SIZE}`);

/** Returns what a line of the builder's output says about its progress, or null if nothing. */
export function stepOf(line: string): Step | null {
  const step = STEP.exec(line);
  if (step !== null) {
    const [number, count] = [Number(step[1] ?? step[3]), Number(step[2] ?? step[4])];
    return { text: `builds ${number}/${count}: ${step[5]}`, fraction: (number - 1) / count };
  }
  const context = CONTEXT.exec(line);
  if (context !== null) return { text: "reads the context", doneBytes: bytesAt(context, 1) };
  const download = DOWNLOAD.exec(line);
  if (download !== null)
    return {
      text: "pulls a base image",
      doneBytes: bytesAt(download, 1),
      totalBytes: bytesAt(download, 3),
    };
  return /^#\d+ exporting to /.test(line) ? { text: "stores the image", fraction: 1 } : null;
}

/**
 * Whether the line shows that a base image has added steps with ONBUILD. BuildKit before 0.17 does
 * not mark them, but then has more steps than it has counted.
 */
export function showsTrigger(line: string): boolean {
  const step = STEP.exec(line);
  if (step?.[1] === undefined) return /# Executing \d+ build trigger/.test(line);
  return Number(step[1]) > Number(step[2]) || step[5]?.startsWith("ONBUILD ") === true;
}

/** Builders count in powers of 1,000. */
function bytesAt(match: RegExpExecArray, group: number): number {
  return Math.round(
    Number(match[group]) * 1_000 ** ["", "k", "M", "G"].indexOf(match[group + 1] ?? ""),
  );
}
