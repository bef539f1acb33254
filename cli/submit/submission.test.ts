import { Readable } from "node:stream";
import { expect, onTestFinished, test, vi } from "vitest";
import { readSubmission } from "./submission.ts";

const FILE = "services:\n  web:\n    image: nginx # Größe\n";

test.each([
  ["UTF-8", Buffer.from(FILE), []],
  ["UTF-16", Buffer.from(`\uFEFF${FILE}`, "utf16le"), []],
  ["Latin-1", Buffer.from(FILE, "latin1"), [3]],
])("a file in %s is read from stdin", async (_name, bytes, lines) => {
  const stdin = Readable.from([bytes]);
  vi.stubGlobal("process", Object.create(process, { stdin: { value: stdin } }));
  onTestFinished(() => void vi.unstubAllGlobals());
  const choice = { files: ["-"], name: "shop", profiles: [], envFiles: [] };
  const { content, warnings } = await readSubmission(choice);
  expect(JSON.stringify(content)).toContain("nginx");
  expect(warnings.map(({ line }) => line)).toEqual(lines);
});
