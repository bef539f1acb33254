import type { ShownLoss } from "../../../contract/page.ts";
import type { Snippet } from "../../../contract/what-if.ts";
import { counted, someInWords } from "../../../lib/words.ts";
import type { CommandContext } from "../../context.ts";
import { orchWith, ownCommand } from "../../output/command-line.ts";
import { paint, print, printJson } from "../../output/output.ts";
import { harmlessText, lossGroups, lossHeadline, unjudgedText } from "../../what-if.ts";

/** As for `orch plan`: 1 means that the command itself has failed. */
const EXIT_AT_RISK = 2;
/** For the whole cluster. More would push the worst findings off the screen. */
const MAX_SHOWN = 12;
const COLOURS = { critical: "red", warning: "yellow" } as const;

/** `orch status --what-if`. `node` is null for all nodes. */
export async function whatIf(
  { client, json, quiet }: CommandContext,
  node: string | null,
): Promise<void> {
  const view = await client.get("/v1/what-if", { node: node ?? undefined });
  if (!view.isSafe) process.exitCode = EXIT_AT_RISK;
  if (json) return printJson(view);
  if (quiet) {
    for (const { name, findings } of view.nodes)
      for (const code of new Set(findings.map((each) => each.code))) print(`${code} ${name}`);
    return;
  }
  const orch = orchWith(ownCommand());
  const groups = lossGroups(view, orch);
  if (groups.length > 0) print(paint(view.isSafe ? "green" : "red", lossHeadline(view).text));
  const most = node === null ? MAX_SHOWN : Infinity;
  let left = most;
  for (const { title, findings } of groups) {
    if (left > 0) {
      print("");
      print(paint("bold", `${title}:`));
      findings.slice(0, left).forEach(printFinding);
    }
    left -= findings.length;
  }
  const continuing = node === null ? [] : (view.nodes[0]?.continuing ?? []);
  const [harmless, unjudged] = [harmlessText(view), unjudgedText(view)];
  const notes = [
    left < 0 && `${counted(-left, "more finding")}: ${orch("status", "--what-if", "NODE")}`,
    harmless,
    continuing.length > 0 && `Other replicas serve for ${someInWords(continuing)}.`,
    unjudged && `${unjudged} Give a longer --timeout.`,
  ].flatMap((each) => each || []);
  if (groups.length > 0 && notes.length > 0) print("");
  for (const line of notes) print(line);
  const shown = groups.flatMap(({ findings }) => findings).slice(0, most);
  const jobs = new Set(shown.flatMap(({ prevention }) => prevention?.snippets ?? []));
  view.snippets.filter(({ job }) => jobs.has(job)).forEach(printSnippet);
}

/** The file is not indented, so that it is valid as it stands. */
function printSnippet({ job, text, prices }: Snippet): void {
  print("");
  print(paint("bold", `Snippet for ${job}`), " (merge it into the job's file, or add it with -f):");
  print("");
  for (const line of text.trimEnd().split("\n")) print(paint("cyan", line));
  if (prices.length === 0) return;
  print("");
  print("Its price:");
  for (const price of prices) print(`  - ${price}`);
}

function printFinding({ severity, title, reason, prevention }: ShownLoss): void {
  print("  ", paint(COLOURS[severity], `${severity}: ${title}`));
  print(`    ${reason}`);
  if (prevention === null) return;
  const { purpose, command, snippets, edits } = prevention;
  const by = snippets.length === 0 ? "" : `, with the snippet for ${someInWords(snippets)} below`;
  const end = command === null ? (edits.length === 0 ? "." : ":") : `${by && " and"}: ${command}`;
  print(`    ${purpose}${by}${end}`);
  for (const { place, line } of edits) print(`      ${place}:  `, paint("cyan", line));
}
