import { SourceMap } from "node:module";

/** A line of bundled code, counted from 1, and the source file that begins there. */
export type SourceStart = readonly [line: number, path: string];

/** Where each source file begins in `code`, which comes after `linesBefore` other lines. */
export function sourceStarts(code: string, mapText: string, linesBefore: number): SourceStart[] {
  const map = new SourceMap(JSON.parse(mapText));
  const starts: SourceStart[] = [];
  for (const [index, line] of code.split("\n").entries()) {
    const entry = map.findEntry(index, line.length);
    if ("originalSource" in entry && entry.originalSource !== starts.at(-1)?.[1])
      starts.push([linesBefore + index + 1, entry.originalSource]);
  }
  return starts;
}

/**
 * One line of code that makes stack traces name the source file of each frame:
 *
 *     at Raft.step (./consensus/raft.ts in /usr/lib/orch/dist/bundle/node.parts:9120:7)
 *
 * People need this, and so does node/network/libp2p/ignorable-errors.ts. The whole source map would
 * do it too, but Node.js would keep it in memory and decode it at the first error.
 * `place` is an expression for the name that the frames have.
 */
export function sourceNamer(place: string, starts: readonly SourceStart[]): string {
  // As one text, the table takes no time and little memory until it is needed.
  const code = `{
    const format = Error.prepareStackTrace;
    const place = ${place} + ":";
    let starts;
    const named = (rest) => {
      starts ??= JSON.parse(${JSON.stringify(JSON.stringify(starts))});
      const start = starts.findLast(([line]) => line <= Number.parseInt(rest));
      return (start ? "./" + start[1] + " in " : "") + place + rest;
    };
    Error.prepareStackTrace = (error, frames) => {
      const [head, ...places] = format(error, frames).split(place);
      return head + places.map(named).join("");
    };
  }`;
  return code.replaceAll(/\n */g, " ");
}
