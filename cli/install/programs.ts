import type { NodeView } from "../../contract/nodes.ts";
import type { ProgramView } from "../../contract/programs.ts";
import { mapParallel } from "../../io/parallel.ts";
import { type Fault, fault, faultOf, OrchError } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import type { Program } from "../../lib/programs.ts";
import type { Client } from "../client/client.ts";
import { canAsk, confirms } from "../confirm.ts";
import type { CommandContext } from "../context.ts";
import { Progress } from "../output/progress.ts";
import { poll } from "../client/poll.ts";

/* Has nodes install a program that a command needs on them. See decision 0099. */

type Node = Pick<NodeView, "id" | "name">;
type Context = Pick<CommandContext, "json" | "quiet"> & {
  readonly client: Pick<Client, "get" | "ask">;
};

const PATH = "/v1/nodes/{id}/programs/{program}";
const AT_ONCE = 16;
/** A node that restarts is back sooner. */
const SILENCE_MS = 120_000;
/** A node that is down must not hold up the command for long. */
const FIRST_ANSWER_MS = 5_000;

/**
 * Installs the program on those of the nodes that lack it, if `isAllowed` or if the user agrees.
 * Returns the names of the nodes that are known to lack it still. Nodes that do not answer are left
 * out. Throws OrchError if an installation fails, or would replace a program that is too old.
 */
export async function provideProgram(
  context: Context,
  program: Program,
  nodes: readonly Node[],
  isAllowed: boolean,
): Promise<readonly string[]> {
  const progress = new Progress(context);
  const found = await inTurns(nodes, async (node) => {
    try {
      const view = await context.client.get(PATH, { id: node.id, program }, FIRST_ANSWER_MS);
      if (view.state !== "installed" || (isAllowed && view.obstacle)) return [node];
      if (view.obstacle)
        progress.note(`Warning: ${node.name}: ${view.obstacle.message}. ${view.obstacle.hint}`);
      return [];
    } catch (error) {
      if (isAllowed)
        progress.note(`Nothing is installed on ${node.name}: ${faultOf(error).message}.`);
      return [];
    }
  });
  const names = found.map(({ name }) => name);
  if (found.length === 0) return [];
  const question = `${program} is missing on ${someInWords(names)}. Install it from the distribution?`;
  if (!isAllowed && !(canAsk() && (await confirms(question)))) return names;
  const failures = await inTurns(found, async (node) => {
    const show = (text: string): void => progress.set({ key: node.name, text });
    const failure = await install(context.client, node, program, show).catch(faultOf);
    progress.finish(node.name);
    if (failure === null) progress.note(`${node.name}: installed ${program}`);
    return failure === null ? [] : [{ node: node.name, ...failure }];
  });
  progress.close();
  const [first] = failures;
  if (first === undefined) return [];
  const where = someInWords(failures.map(({ node }) => node));
  const message = `Cannot install ${program} on ${where}\n${first.node}: ${first.message}`;
  throw new OrchError(fault(first.code, message, first.hint, { program, failures }));
}

async function install(
  client: Context["client"],
  node: Node,
  program: Program,
  show: (text: string) => void,
): Promise<Fault | null> {
  const input = { id: node.id, program };
  const isOver = ({ state, output }: ProgramView): boolean => {
    if (state === "installing") show([`installing ${program}`, ...output.slice(-1)].join(": "));
    return state !== "installing";
  };
  const first = await client.ask(PATH, input);
  const options = { silenceMs: SILENCE_MS, isSilence: () => true };
  const view = isOver(first) ? first : await poll(() => client.get(PATH, input), isOver, options);
  if (view.obstacle && view.state !== "failed") return view.obstacle;
  // The package manager can fail after it has unpacked the program. Only then its output is kept.
  if (view.state === "installed" && view.output.length === 0) return null;
  const what = view.state === "missing" ? "was interrupted" : "has failed";
  const message = [`The installation ${what}`, ...view.output].join("\n  ");
  return fault(
    "conflict",
    message,
    view.obstacle?.hint ?? "Remove the cause, and run the command again.",
  );
}

/** Works on a few nodes at a time, and returns all results in the order of the nodes. */
async function inTurns<Result>(
  nodes: readonly Node[],
  work: (node: Node) => Promise<Result[]>,
): Promise<Result[]> {
  return (await mapParallel(nodes, AT_ONCE, work)).flat();
}
