import { existsSync } from "node:fs";
import { expect, test } from "vitest";
import { checkPressure, doctorAsRoot } from "./host.ts";

test("a kernel without pressure figures gets a note that names its switch", async () => {
  expect(await checkPressure(import.meta.filename)).toEqual([]);
  expect(await checkPressure(`${import.meta.filename}/missing`)).toMatchObject([
    { severity: "note", hint: expect.stringContaining("psi=1") },
  ]);
});

test("sudo finds the program of the hint, also if its path has only /usr/bin", () => {
  const [, program = ""] = doctorAsRoot().split(" ");
  expect(existsSync(program.startsWith("/") ? program : `/usr/bin/${program}`)).toBe(true);
});
