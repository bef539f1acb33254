import { Readable } from "node:stream";
import { expect, onTestFinished, test, vi } from "vitest";
import { readSubmission } from "./submission.ts";

const FILE = "services:\n  web:\n    image: nginx # Größe\n";

function fromStdin(bytes: Buffer): ReturnType<typeof readSubmission> {
  vi.stubGlobal("process", Object.create(process, { stdin: { value: Readable.from([bytes]) } }));
  onTestFinished(() => void vi.unstubAllGlobals());
  return readSubmission({ files: ["-"], name: "shop", profiles: [], envFiles: [] });
}

test.each([
  ["UTF-8", Buffer.from(FILE)],
  ["UTF-16", Buffer.from(`\uFEFF${FILE}`, "utf16le")],
  ["Latin-1", Buffer.from(FILE, "latin1")],
])("a file with a comment in %s is read from stdin", async (_name, bytes) => {
  const { content, warnings } = await fromStdin(bytes);
  expect(JSON.stringify(content)).toContain("nginx");
  expect(warnings).toEqual([]);
});

test("a value in Latin-1 is refused on stdin", async () => {
  await expect(fromStdin(Buffer.from(`${FILE}    user: jörg`, "latin1"))).rejects.toThrow(
    "stdin:4:12: this line has bytes that are not text in UTF-8",
  );
});
