import { spawn } from "node:child_process";
import { once } from "node:events";
import { expect, test } from "vitest";
import { readFileText } from "./files.ts";
import { spawnTied } from "./tied.ts";

const WORDS = ["-c", "sleep 60 & echo $!; wait"];
const PARENT = `const { spawnTied } = await import(${JSON.stringify(`${import.meta.dirname}/tied.ts`)});
  spawnTied("sh", ${JSON.stringify(WORDS)}, {}).stdout.pipe(process.stdout);`;

test.for(["program", "parent"])(
  "the children of a tied program end with a killed %s",
  async (who) => {
    const killed =
      who === "parent" ? spawn(process.execPath, ["-e", PARENT]) : spawnTied("sh", WORDS, {});
    const pid = Number(String(await once(killed.stdout, "data")));
    const command = (): string => readFileText(`/proc/${pid}/cmdline`) ?? "";
    await expect.poll(command).toContain("sleep");
    killed.kill("SIGKILL");
    await expect.poll(command, { timeout: 10_000 }).toBe("");
  },
);
