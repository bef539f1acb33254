import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { runProgram } from "../../io/programs.ts";

/* A script stands in for the command `docker`. */

const root = mkdtempSync(join(tmpdir(), "orch-odd-engines-"));
afterAll(() => rmSync(root, { recursive: true }));

const READ = `
  import { readNewLayers } from ${JSON.stringify(import.meta.resolve("./new-layers.ts"))};
  const image = { id: "id", layers: process.argv.slice(1), bytes: 1e8, config: "{}", isTagged: true };
  const blobs = await readNewLayers(image, ".", [{ hash: "known", bytes: 1e8 }]);
  console.log(blobs === null ? "must be saved" : "is read");`;

/** Reads an image in a process of its own. The cluster has the layer `known`. */
function read(cases: string, ...layers: string[]) {
  writeFileSync(join(root, "docker"), `#!/bin/sh\ncase "$*" in\n${cases}\nesac`, { mode: 0o755 });
  const env = { ...process.env, PATH: `${root}:${process.env["PATH"]}` };
  const words = ["--input-type=module", "-e", READ, ...layers];
  return runProgram(process.execPath, words, { cwd: root, env });
}

test.each([
  ["Docker", "echo 20.10.24+dfsg1", "is read"],
  ["Podman, which describes no health check", "echo 4.3.1", "must be saved"],
  ["an engine that does not name its version", "exit 1", "must be saved"],
])("the settings of an image with known layers survive with %s", async (_, answer, expected) => {
  expect((await read(`version*) ${answer};;`, "known")).stdout.trim()).toBe(expected);
});

test("a signal to orch alone ends the push, and removes its tag", async () => {
  const reach = `fetch("http://" + process.argv[1].replace("/", "/v2/").replace("@", "/manifests/"))`;
  const cases = `version*) echo 28.5.2;;
    "image pull"*) exec ${process.execPath} -e '${reach}' "$3";;
    "image push"*) echo $$ >pid; kill $PPID; exec sleep 60;;
    "image rm"*) echo "$4" >removed;;`;
  expect((await read(cases, "known", "new")).end).toBe("SIGTERM");
  expect(readFileSync(join(root, "removed"), "utf8")).toMatch(/^127\.0\.0\.1:\d+\/orch-/u);
  const pid = Number(readFileSync(join(root, "pid"), "utf8"));
  await expect.poll(() => readFile(`/proc/${pid}/cmdline`, "utf8").catch(() => "")).toBe("");
});
