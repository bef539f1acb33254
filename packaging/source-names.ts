import { SourceMap } from "node:module";

/**
 * Returns a bundled program whose stack traces name the source file of each frame:
 *
 *     at Raft.step (./consensus/raft.ts in file:///usr/lib/orch/dist/bundle/node.mjs:9120:7)
 *
 * People need this, and so does node/network/libp2p/ignorable-errors.ts. The whole source map would
 * do it too, but Node.js would keep it in memory and decode it at the first error.
 */
export function withSourceNames(code: string, mapText: string): string {
  const map = new SourceMap(JSON.parse(mapText));
  const starts: [line: number, path: string][] = [];
  for (const [index, line] of code.split("\n").entries()) {
    const entry = map.findEntry(index, line.length);
    // Lines count from 1, and the prelude becomes the first.
    if ("originalSource" in entry && entry.originalSource !== starts.at(-1)?.[1])
      starts.push([index + 2, entry.originalSource]);
  }
  const prelude = `{
    const starts = ${JSON.stringify(starts)};
    const format = Error.prepareStackTrace;
    const named = (rest) => {
      const start = starts.findLast(([line]) => line <= Number.parseInt(rest));
      return (start ? "./" + start[1] + " in " : "") + import.meta.url + ":" + rest;
    };
    Error.prepareStackTrace = (error, frames) => {
      const [head, ...places] = format(error, frames).split(import.meta.url + ":");
      return head + places.map(named).join("");
    };
  }`;
  return `${prelude.replaceAll(/\n */g, " ")}\n${code}`;
}
