import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { finished, sendJson, TestApi } from "../../test/fixtures/api.ts";
import { COMPILE_CACHE } from "../../test/fixtures/compile-cache.ts";
import { installedOrch } from "../../test/fixtures/installed.ts";
import { need } from "../../test/needs/need.ts";

const folder = mkdtempSync(join(tmpdir(), "orch-completion-"));
writeFileSync(join(folder, "shop.yaml"), "");
const api = await TestApi.start({
  "GET /v1/jobs": sendJson([
    { name: "shop", services: [{ name: "web" }, { name: "w$(touch run)" }] },
  ]),
  "GET /v1/nodes": sendJson([{ name: "one" }]),
});
afterAll(async () => {
  rmSync(folder, { recursive: true });
  await api.stop();
});

const env = {
  PATH: `${dirname(installedOrch())}:${process.env["PATH"]}`,
  HOME: folder,
  TERM: "dumb",
  NODE_COMPILE_CACHE: COMPILE_CACHE,
};

/** Each line as it is typed before the tab key, and its last word afterwards. */
const LINES = [
  ["clu", "cluster"],
  ["--host unix:///a node dra", "drain"],
  ["node join peer --token - --data-d", "--data-dir"],
  ["dev --driver pro", "process"],
  ["run sho", "shop.yaml"],
  [`--host ${api.host} logs shop.w`, "shop.web"],
  [`ps --host=${api.host} --node o`, "one"],
] as const;

/** Types the lines into a terminal. Ctrl-A goes to the start, so that each line is only printed. */
async function typed(shell: string, setUp: string): Promise<string> {
  const keys = LINES.map(([line]) => `orch ${line}\t\u0001echo >>result \n`).join("");
  const input = `${setUp}\n: >result\n${keys}exit\n`;
  const terminal = spawn("script", ["-qec", shell, "/dev/null"], { cwd: folder, env });
  terminal.stdin.end(input);
  await finished(terminal);
  return readFileSync(join(folder, "result"), "utf8");
}

describe("orch completion", () => {
  const completed = LINES.map(([line, word]) => `orch ${line.replace(/\S+$/, word)}\n`).join("");

  test("works in bash", async () => {
    need("script");
    expect(await typed("bash --norc", "source <(orch completion bash)")).toBe(completed);
  });

  test.for([
    "autoload compinit; compinit -D -u; source <(orch completion zsh)",
    "orch completion zsh >_orch; fpath+=$PWD; autoload compinit; compinit -D -u",
  ])("works in zsh after: %s", async (setUp) => {
    need("script", "zsh");
    expect(await typed("zsh -f", `bindkey -e; ${setUp}`)).toBe(completed);
  });

  test.for(LINES)("works in fish after: orch %s", async ([line, word]) => {
    need("fish");
    const script = `orch completion fish | source; complete --do-complete "orch ${line}"`;
    const { stdout } = await finished(spawn("fish", ["-c", script], { cwd: folder, env }));
    expect(stdout.match(/^[^\t\n]+/gm)).toEqual([word]);
  });
});
