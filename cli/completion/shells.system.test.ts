import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { launcherFile } from "../../runtime/installation.ts";
import { COMPILE_CACHE } from "../../test/fixtures/compile-cache.ts";
import { need } from "../../test/needs/need.ts";

const folder = mkdtempSync(join(tmpdir(), "orch-completion-"));
writeFileSync(join(folder, "shop.yaml"), "");
afterAll(() => rmSync(folder, { recursive: true }));

const env = {
  PATH: `${dirname(launcherFile())}:${process.env["PATH"]}`,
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
] as const;

/** Types the lines into a terminal. Ctrl-A goes to the start, so that each line is only printed. */
function typed(shell: string, setUp: string): string {
  const keys = LINES.map(([line]) => `orch ${line}\t\u0001echo >>result \n`).join("");
  const input = `${setUp}\n: >result\n${keys}exit\n`;
  execFileSync("script", ["-qec", shell, "/dev/null"], { cwd: folder, env, input });
  return execFileSync("cat", ["result"], { cwd: folder, encoding: "utf8" });
}

describe("orch completion", () => {
  const completed = LINES.map(([line, word]) => `orch ${line.replace(/\S+$/, word)}\n`).join("");

  test("works in bash", () => {
    need("script");
    expect(typed("bash --norc", "source <(orch completion bash)")).toBe(completed);
  });

  test.for([
    "autoload compinit; compinit -D -u; source <(orch completion zsh)",
    "orch completion zsh >_orch; fpath+=$PWD; autoload compinit; compinit -D -u",
  ])("works in zsh after: %s", (setUp) => {
    need("script", "zsh");
    expect(typed("zsh -f", `bindkey -e; ${setUp}`)).toBe(completed);
  });

  test.for(LINES)("works in fish after: orch %s", ([line, word]) => {
    need("fish");
    const script = `orch completion fish | source; complete --do-complete "orch ${line}"`;
    const output = execFileSync("fish", ["-c", script], { cwd: folder, env, encoding: "utf8" });
    expect(output.match(/^[^\t\n]+/gm)).toEqual([word]);
  });
});
