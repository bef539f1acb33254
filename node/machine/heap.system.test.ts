import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { NODE_FLAGS } from "../../cli/become-node.ts";

/** Leaves garbage, and ends when half of it is back. V8's own timer for that is switched off. */
const PROGRAM = `
  import { tendHeap } from ${JSON.stringify(new URL("heap.ts", import.meta.url))};
  const quiet = process.memoryUsage.rss();
  globalThis.kept = Array.from({ length: 1_000_000 }, (_, at) => ({ at, more: [at] }));
  const peak = process.memoryUsage.rss();
  globalThis.kept = null;
  tendHeap(20);
  setInterval(() => process.memoryUsage.rss() < (quiet + peak) / 2 && process.exit(0), 50);`;

test("this version of V8 gives the memory of a calm process back, in steps", () => {
  const words = ["--no-memory-reducer", "--trace-gc", "--input-type=module", "--eval", PROGRAM];
  const { status, stdout } = spawnSync(process.execPath, words, {
    encoding: "utf8",
    timeout: 25_000,
  });
  expect(status).toBe(0);
  const collections = stdout.split("\n").filter((line) => line.includes("(reduce)"));
  expect(collections).not.toEqual([]);
  expect(collections.filter((line) => !line.includes("steps since start of marking"))).toEqual([]);
});

/** Runs `work` with a node's flags, and ends when `size` has lost half of its growth again. */
function shrink(size: string, work: string): object {
  const program = `
    import { tendHeap } from ${JSON.stringify(new URL("heap.ts", import.meta.url))};
    import { getHeapCodeStatistics } from "node:v8";
    const quiet = ${size};
    ${work};
    const peak = ${size};
    tendHeap(50);
    setInterval(() => ${size} < (quiet + peak) / 2 && process.exit(0), 50);`;
  const words = [...NODE_FLAGS, "--no-memory-reducer", "--input-type=module", "--eval", program];
  return spawnSync(process.execPath, words, { encoding: "utf8", timeout: 25_000 });
}

test("a calm node gives back the gaps between the buffers that it keeps", () => {
  const ended = shrink(
    "process.memoryUsage.rss()",
    `const buffers = Array.from({ length: 4_000 }, () => Buffer.alloc(32_000, 1));
    globalThis.kept = buffers.splice(0).filter((_, at) => at % 20 === 19)`,
  );
  expect(ended).toMatchObject({ status: 0, stderr: "" });
});

test("a calm node drops the compiled code that it no longer runs", () => {
  const ended = shrink(
    "getHeapCodeStatistics().bytecode_and_metadata_size",
    `const body = "list.push(list.length);".repeat(200);
    globalThis.kept = eval("[" + ("(list) => {" + body + "},").repeat(1_000) + "]");
    for (const once of kept) once([])`,
  );
  expect(ended).toMatchObject({ status: 0, stderr: "" });
});

test("work that follows a calm time is not collected in the slow mode", () => {
  const program = `
    import { tendHeap } from ${JSON.stringify(new URL("heap.ts", import.meta.url))};
    import { writeSync } from "node:fs";
    tendHeap(20);
    let looks = 0;
    setInterval(() => {
      if (++looks < 50) return;
      gc();
      writeSync(1, "the work begins\\n");
      for (let round = 0; round < 5; round++)
        globalThis.kept = Array.from({ length: 500_000 }, (_, at) => ({ at, more: [at] }));
      process.exit(0);
    }, 20);`;
  const flags = ["--no-memory-reducer", "--trace-gc", "--expose-gc", "--input-type=module"];
  const { stdout } = spawnSync(process.execPath, [...flags, "--eval", program], {
    encoding: "utf8",
  });
  const [, work = ""] = stdout.split("the work begins");
  expect(work).toContain("Mark-Compact");
  expect(work).not.toContain("(reduce)");
});

test("a process that may open no more files lives on", () => {
  const program = `
    import { openSync } from "node:fs";
    import { tendHeap } from ${JSON.stringify(new URL("heap.ts", import.meta.url))};
    tendHeap(20);
    try { for (;;) openSync("/dev/null"); } catch {}
    let looks = 0;
    setInterval(() => ++looks === 30 && process.exit(0), 20);`;
  const words = [process.execPath, "--input-type=module", "--eval", program];
  const limited = ["-c", 'ulimit -n 64; exec "$@"', "sh", ...words];
  expect(spawnSync("/bin/sh", limited, { encoding: "utf8" })).toMatchObject({ status: 0 });
});
