import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { afterAll, expect, test } from "vitest";
import { packEntries, unpackEntries } from "../../runtime/folder-archive.ts";
import { listEntries } from "./listing.ts";

const base = mkdtempSync(join(tmpdir(), "orch-listing-"));
afterAll(() => rmSync(base, { recursive: true, force: true }));

function sh(script: string): string {
  return String(execFileSync("sh", ["-ec", script], { cwd: base }));
}

function packed(name: string): AsyncIterable<Uint8Array> {
  const listing = listEntries(join(base, name));
  if (listing.kind === "obstacle") throw new Error(listing.reason);
  return packEntries(join(base, name), listing.entries);
}

function described(folder: string): string {
  return sh(`cd ${folder}; find . -printf '%p %y %m %U %l\\n' -type f -exec cksum {} ';' | sort`);
}

test("a folder arrives with its modes, links and odd names", async () => {
  const long = "n".repeat(200);
  sh(`mkdir -p site/empty site/${long} out; cd site
    echo a >'größe ü'; echo b >${long}/${long}; : >'two\nlines'; echo c >run; echo d >key
    chmod 755 run; chmod 600 key; chmod 1777 empty
    ln -s /etc/passwd absolute; ln -s ../gone dangling; ln -s . loop; ln -s ${long}/${long} far
    ln -s site ../link`);
  await unpackEntries(packed("link"), join(base, "out"));
  expect(described("out/content")).toBe(described("site"));
});

test("neither dates nor the order of creation change the archive, but a mode does", async () => {
  sh("mkdir one two; for n in a b c; do echo $n >one/$n; done");
  sh("for n in c a b; do echo $n >two/$n; done; touch -d 2001-01-01 two two/a");
  const one = await buffer(packed("one"));
  expect(one.equals(await buffer(packed("two")))).toBe(true);
  sh("chmod +x two/a");
  expect(one.equals(await buffer(packed("two")))).toBe(false);
});

test("what cannot travel has a reason", () => {
  sh("mkdir huge many piped; truncate -s 3G huge/disk; touch many/a many/b many/c; mkfifo piped/p");
  const reasons = ["huge", "many", "piped", "gone"].map((name) => {
    const listing = listEntries(join(base, name), { gib: 2, entries: 3 });
    return listing.kind === "obstacle" && listing.reason.replace(base, "");
  });
  expect(reasons).toEqual([
    "it has more than 2 GiB",
    "it has more than 3 files",
    "/piped/p is a socket, a pipe or a device",
    "it does not exist",
  ]);
});
