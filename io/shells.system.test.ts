import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { readFileText } from "./files.ts";
import { runByShell } from "./shells.ts";

const ENV = { PATH: process.env["PATH"] };

function sh(script: string, signal = new AbortController().signal, env: object = ENV) {
  return runByShell(["sh", "-c", script], { ...env }, signal);
}

function isRunning(pid: string): boolean {
  return (readFileText(`/proc/${pid.trim()}/cmdline`) ?? "") !== "";
}

test("each word reaches the program as it is", async () => {
  const controls = String.fromCodePoint(...Array.from({ length: 255 }, (_, at) => at + 1));
  const words = ["", " ", "a b", "$(exit 3)", "`exit 3`", "'", "\\", "\n", "*", "-n", controls];
  const { signal } = new AbortController();
  const { stdout, end } = await runByShell(["printf", "%s\\0", ...words], ENV, signal);
  expect({ words: stdout.split("\0").slice(0, -1), end }).toEqual({ words, end: 0 });
});

test("a word with a NUL runs nothing, because a shell would drop that character", async () => {
  const { signal } = new AbortController();
  const { stdout, end } = await runByShell(["echo", "/a\0b"], ENV, signal);
  expect({ stdout, isSuccess: end === 0 }).toEqual({ stdout: "", isSuccess: false });
});

test("programs in a row share a shell, but no variable, input or output", async () => {
  const script = 'echo "$PPID"; echo "[$ONE$(cat)]" >&2';
  const [first, second] = [await sh(script, undefined, { ...ENV, ONE: "1" }), await sh(script)];
  expect([first.stderr, second.stderr]).toEqual(["[1]\n", "[]\n"]);
  expect(second.stdout).toBe(first.stdout);
  await expect.poll(() => isRunning(first.stdout), { timeout: 10_000 }).toBe(false);
});

test("programs at the same time get their own whole output and exit code", async () => {
  const codes = Array.from({ length: 12 }, (_, at) => at % 3);
  const scripts = codes.map(
    (code, at) => `yes ${at} | head -n 50000; echo ${at} >&2; exit ${code}`,
  );
  const wanted = codes.map((end, at) => ({
    stdout: `${at}\n`.repeat(50_000),
    stderr: `${at}\n`,
    end,
  }));
  for (let round = 0; round < 3; round++)
    expect(await Promise.all(scripts.map((script) => sh(script)))).toEqual(wanted);
});

test("a missing program ends with 127, and a killed one with 137", async () => {
  const { signal } = new AbortController();
  expect((await runByShell(["no-such-program"], ENV, signal)).end).toBe(127);
  expect((await sh("kill -9 $$")).end).toBe(137);
});

test("the children of a program have ended after its failure", async () => {
  const { stdout, end } = await sh("sleep 60 & echo $!; exit 4");
  expect({ end, isLeft: isRunning(stdout) }).toEqual({ end: 4, isLeft: false });
});

test("an abort ends a program and its children, and no program of another caller", async () => {
  const [folder, stop] = [mkdtempSync(join(tmpdir(), "orch-shells-")), new AbortController()];
  onTestFinished(() => rmSync(folder, { recursive: true }));
  await sh("true", stop.signal);
  const other = sh(`until [ -e ${folder}/go ]; do sleep 0.01; done`);
  const aborted = sh(`sleep 60 & echo $!; touch ${folder}/begun; wait`, stop.signal);
  await expect.poll(() => existsSync(`${folder}/begun`), { timeout: 10_000 }).toBe(true);
  stop.abort();
  const { stdout, end } = await aborted;
  expect({ end, isLeft: isRunning(stdout) }).toEqual({ end: "SIGKILL", isLeft: false });
  await sh(`touch ${folder}/go`);
  expect((await other).end).toBe(0);
});

test("a child that writes on after its program's success holds no caller up", async () => {
  for (let round = 0; round < 10; round++) {
    const { stdout } = await sh("yes '' &");
    expect(stdout.trim()).toBe("");
    await expect.poll(async () => (await sh("echo next")).stdout).toBe("next\n");
  }
});
