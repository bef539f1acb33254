import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { SURVEY } from "./scripts.ts";
import { Supply } from "./supply.ts";

function processorOf(bits: number): string {
  const machine = `uname() { echo aarch64; }; getconf() { echo ${bits}; }`;
  const facts = execFileSync("sh", ["-c", `${machine}\n${SURVEY}`], { encoding: "utf8" });
  return /^processor=(.*)/m.exec(facts)?.[1] ?? "";
}

test("a 32-bit system on a 64-bit kernel is refused before the upload", async () => {
  expect(processorOf(64)).toBe("aarch64");
  const supply = await Supply.of([]);
  await expect(supply.for("pi", processorOf(32), true)).rejects.toThrow("with a 32-bit system");
});
