import { expect, test } from "vitest";
import { captureOrder, dataDisk, shell, WORK } from "../../test/fixtures/data-disk.ts";
import { capture } from "./capture/client.ts";
import { compare } from "./compare.ts";

const FILES = `mkdir up cache __pycache__; ln -s up current; echo 16 > PG_VERSION; echo old > app.db
  for name in up/a.jpg up/notes cache/page server.pid access.log 1.aof sent.py __pycache__/a; do echo old > $name; done`;

/** Takes a snapshot of a folder and of a file, changes them by `script`, and compares. */
async function changesAfter(script: string, operation = "s") {
  const { root, host, place } = dataDisk("ext4");
  shell(root, `echo old > file; mkdir live; cd live; ${FILES}`);
  const order = captureOrder("s", await place("live"), await place("file"));
  await capture(host, { ...order, snapshot: "keep" }, WORK);
  shell(`${root}/live`, script);
  const asked = { kind: "compare", id: "c", operation, parts: order.parts } as const;
  return compare(host, asked, WORK, async (path) => path === `${root}/live/sent.py`);
}

test.each([
  ["owners, modes and times", "chown -R 70 .; chmod 700 .; touch app.db ../file; mkdir 18", {}],
  ["the same content", "echo 16 > PG_VERSION; touch app.db-wal.lock", {}],
  ["notes of a run", "echo 7 > server.pid; echo new | tee log access.log; rm cache/page", {}],
  ["an edit of the release", "echo new | tee sent.py __pycache__/a", {}],
  ["an upload", "echo new > 'up/é b.bin'", { added: "up/é b.bin" }],
  ["a replaced picture", "echo new > up/a.jpg", { added: "up/a.jpg" }],
  ["a longer file", "echo more >> up/notes", { added: "up/notes" }],
  ["a change in place", "printf new 1<> app.db", { rewritten: "app.db" }],
  ["a replaced file", "echo longer > next; mv next app.db", { rewritten: "app.db" }],
  ["a new layout", "mkdir v2; mv up/a.jpg v2", { rewritten: "up/a.jpg" }],
  ["a new journal", "echo pages > app.db-wal", { rewritten: "app.db-wal" }],
  ["a longer journal", "echo more >> 1.aof", { rewritten: "1.aof" }],
  ["a new version file", "echo format-2 > format", { rewritten: "format" }],
  ["a link that leads elsewhere", "ln -sfn cache current", { rewritten: "current" }],
  ["a file that is mounted alone", "echo new > ../file", { rewritten: "file" }],
])("a comparison judges %s", async (_what, script, changes) => {
  const { rewritten, added } = await changesAfter(script);
  expect(rewritten === undefined ? { added } : { rewritten }).toEqual(changes);
});

test("without its snapshot, a comparison fails instead of finding only new files", async () => {
  await expect(changesAfter("true", "other")).rejects.toMatchObject({
    fault: { code: "not-found" },
  });
});
