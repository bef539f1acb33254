import { execFileSync } from "node:child_process";
import { text } from "node:stream/consumers";
import type { Command } from "commander";
import { programFile } from "../../../runtime/installation.ts";
import { isNodeCommand, isRecover } from "../../become-node.ts";
import { candidates } from "../../completion/candidates.ts";
import { SCRIPTS, type Shell } from "../../completion/scripts.ts";

export function printScript(shell: Shell): void {
  process.stdout.write(`${SCRIPTS[shell]}\n`);
}

/** Reads the words of a command line from stdin, and prints what may complete the last one. */
export async function printCandidates(program: Command): Promise<void> {
  const words = (await text(process.stdin)).replace(/\n$/, "").split("\n");
  const offer = candidates(program, words, nodeHelp);
  const found = [...offer.known];
  if (offer.kinds.length > 0) {
    const { namesInCluster } = await import("../../completion/names.ts");
    found.push(...(await namesInCluster(offer, words.at(-1) ?? "")));
  }
  const lines = found.map(({ word, description }) =>
    description === "" ? `${word}\n` : `${word}\t${description}\n`,
  );
  // A search for a host name cannot be cancelled, and the shell waits for the end of the process.
  process.stdout.write(lines.join(""), () => process.exit(0));
}

/** Only the node's program knows the options of its commands. */
function nodeHelp(path: readonly string[]): string | null {
  if (!(path[0] === "node" && isNodeCommand(path[1])) && !isRecover(path)) return null;
  const words = [programFile("node"), ...path.slice(1), "--help"];
  return execFileSync(process.execPath, words, { encoding: "utf8" });
}
