import { styleText } from "node:util";
import { plain, plainJson } from "../../lib/plain.ts";
import { counted, someInWords } from "../../lib/words.ts";

/* Shows the findings of `orch doctor`. Both the CLI and the node's program use it. */

interface Finding {
  readonly node: string;
  readonly check: string;
  readonly severity: "problem" | "note";
  readonly message: string;
  readonly fix: string | null;
  readonly hint: string;
}

/** The answer of `/v1/doctor`. */
interface Report {
  readonly ok: boolean;
  readonly scope: string;
  readonly checked: readonly string[];
  readonly findings: readonly Finding[];
}

/** More than fit on a screen would scroll the first problems away. */
const MAX_SHOWN = 20;

/** Prints the report to stdout, and sets the exit code. `quiet` prints the nodes with problems. */
export function printReport(
  view: Report,
  form: { readonly json?: boolean; readonly quiet?: boolean },
): void {
  if (!view.ok) process.exitCode = 1;
  const ill = view.findings.flatMap(({ node, severity }) =>
    severity === "problem" && node !== "" ? node : [],
  );
  const lines = form.quiet === true ? [...new Set(ill)] : reportLines(view);
  const text = lines.map(
    (line) => `${plain(line).replace(/^Problem/, (word) => styleText("red", word))}\n`,
  );
  process.stdout.write(form.json === true ? `${plainJson(view, 2)}\n` : text.join(""));
}

/** A finding that several nodes have is shown once. */
export function reportLines({ scope, checked, findings }: Report): string[] {
  const groups = [
    ...Map.groupBy(findings, ({ node: _node, ...rest }) => JSON.stringify(rest)).values(),
  ];
  const lines = groups.slice(0, MAX_SHOWN).flatMap((group) => {
    const nodes = group.flatMap(({ node }) => node || []);
    const place = scope === "machine" || nodes.length === 0 ? "" : ` on ${someInWords(nodes)}`;
    return group.slice(0, 1).flatMap((finding) => findingLines(finding, place));
  });
  if (groups.length > MAX_SHOWN) lines.push(`--json shows ${groups.length - MAX_SHOWN} more.`);
  const problems = groups.filter(([first]) => first?.severity === "problem").length;
  const result = problems === 0 ? "no problems" : counted(problems, "problem");
  const what = scope === "machine" ? "this machine" : counted(checked.length, "node");
  return [...lines, `Checked ${what}: ${result}.`];
}

export function findingLines(
  { severity, check, message, fix, hint }: Finding,
  place = "",
): string[] {
  return [
    `${severity === "problem" ? "Problem" : "Note"}${place} (${check}): ${message}`,
    ...(fix === null ? [] : [`  Run:  ${fix}`]),
    ...(hint === "" ? [] : [`  Hint: ${hint}`]),
  ];
}
