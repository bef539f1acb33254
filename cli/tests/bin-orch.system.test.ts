import { spawn } from "node:child_process";
import { copyFile, cp, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { finished, orch, ORCH } from "../../test/fixtures/api.ts";
import { parseAnswer } from "../boundary.ts";

let folder = "";

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), "orch-bin-test-"));
});

afterEach(async () => {
  await rm(folder, { recursive: true, force: true });
});

describe("bin/orch", () => {
  test("says so if its output meets a full disk", async () => {
    const shell = spawn("/bin/sh", ["-c", '"$0" completion bash >/dev/full', ORCH]);
    expect(await finished(shell)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("ENOSPC"),
    });
  });

  test("works through symbolic links, and keeps its pid when it becomes the node", async () => {
    const checkout = join(folder, "checkout");
    for (const part of ["bin", "node", "links"])
      await mkdir(join(checkout, part), { recursive: true });
    await copyFile(ORCH, join(checkout, "bin/orch"));
    for (const part of ["cli", "conditions", "io", "lib", "runtime", "state"])
      await cp(new URL(`../../${part}`, import.meta.url), join(checkout, part), {
        recursive: true,
      });
    await symlink(
      new URL("../../node_modules", import.meta.url).pathname,
      join(checkout, "node_modules"),
    );
    await writeFile(join(checkout, "package.json"), '{"type":"module"}');
    await writeFile(
      join(checkout, "node/main.ts"),
      "process.stdout.write(JSON.stringify([process.pid, ...process.argv.slice(2)]));",
    );
    await symlink("../bin/orch", join(checkout, "links/one"));
    await symlink(join(checkout, "links/one"), join(folder, "two"));
    const child = spawn(join(folder, "two"), ["node", "start", "--name", "a b", "--help", "--"]);
    const { stdout, stderr } = await finished(child);
    expect(stderr).toBe("");
    expect(JSON.parse(stdout)).toEqual([child.pid, "start", "--name", "a b", "--help", "--"]);
  });

  test("runs from a link in another folder without any environment, as under systemd", async () => {
    await symlink(ORCH, join(folder, "orch"));
    const done = await finished(
      spawn(join(folder, "orch"), ["node", "start", "--help"], { env: {} }),
    );
    expect(done).toMatchObject({ code: 0, stderr: "" });
    expect(done.stdout).toContain("--data-dir");
    expect(done.stdout).toContain("To stop the node");
  });

  test.each([
    ["cli/main.ts", "Hint: Run 'npm ci' in "],
    ["dist/bundle/cli.mjs", "without --omit=optional"],
    ["README.md", "--ignore-scripts=false"],
  ])("says how to repair an installation that has only %s", async (file, hint) => {
    for (const part of ["bin", dirname(file)]) await mkdir(join(folder, part), { recursive: true });
    await writeFile(join(folder, file), "");
    await copyFile(ORCH, join(folder, "bin/orch"));
    const done = await finished(spawn(join(folder, "bin/orch"), ["ps"]));
    expect(done.code).toBe(70);
    expect(done.stderr).toContain(hint);
  });

  test("uses the user's Node.js on another system than Linux, if it is new enough", async () => {
    for (const part of ["bin", "dist/bundle"]) await mkdir(join(folder, part), { recursive: true });
    await writeFile(join(folder, "dist/bundle/cli.mjs"), "console.log(process.argv[2])");
    await copyFile(ORCH, join(folder, "bin/orch"));
    await writeFile(join(folder, "uname"), "#!/bin/sh\necho Darwin\n", { mode: 0o755 });
    const env = { PATH: `${folder}:${dirname(process.execPath)}` };
    const run = (): Promise<object> => finished(spawn(join(folder, "bin/orch"), ["ps"], { env }));
    expect(await run()).toEqual({ code: 0, stdout: "ps\n", stderr: "" });
    await writeFile(join(folder, "node"), "#!/bin/sh\necho v24.21.0\n", { mode: 0o755 });
    expect(await run()).toMatchObject({ code: 70, stderr: expect.stringContaining("26 or newer") });
  });

  test("prints the version of the package", async () => {
    const text = await readFile(new URL("../../package.json", import.meta.url), "utf8");
    const { version } = parseAnswer<{ version: string }>(text);
    expect(JSON.parse((await orch(["version", "--json"], {})).stdout)).toMatchObject({ version });
    expect((await orch(["--version"], {})).stdout).toBe(`${version}\n`);
  });
});
