import { ProblemList } from "../document/problem.ts";
import { textTree } from "../document/tree.ts";
import { parseAttribute, readConstraints } from "../job/constraints.ts";
import type { Field } from "../job/reading.ts";
import { engineArchitecture, nodeArchitecture } from "../../lib/architecture.ts";
import type { OrchError } from "../../lib/errors.ts";
import type { Constraint } from "../../state/spec.ts";
import { dockerError, unsupported } from "./errors.ts";
import { type Context, type Fields, type Row, unlessEmpty } from "./row.ts";
import type { DockerTask } from "./shape.ts";

type Placement = NonNullable<DockerTask["Placement"]>;

const NOWHERE = { file: "", line: 0, column: 0 };
/** Swarm ignores the case of an attribute, except for the name of a label. */
const ATTRIBUTE = /^\s*(?:(?:node|engine)\.labels\.|[\w.]+)/i;

export const PLACEMENT_ROW: Row<Placement | undefined> = {
  read: (placement, context) => readPlacement(placement ?? {}, context),
  show: ({ constraints, spread, maxPerNode, architectures }) => ({
    Constraints: constraints.map(showConstraint),
    Preferences: spread?.map((each) => ({ Spread: { SpreadDescriptor: showAttribute(each) } })),
    MaxReplicas: maxPerNode,
    Platforms: architectures?.map((each) => ({
      Architecture: each === "x64" ? "amd64" : each,
      OS: "linux",
    })),
  }),
};

function readPlacement(placement: Placement, context: Context): Fields {
  const { Constraints = [], Preferences = [] } = placement;
  const reading = {
    problems: new ProblemList(),
    warnings: new ProblemList(),
    roles: context.roles,
  };
  const constraints = readConstraints(reading, Constraints.map(fieldOf));
  const spread = Preferences.flatMap(({ Spread }) => {
    if (Spread === undefined) return [];
    const text = Spread.SpreadDescriptor.trim();
    const parsed = parseAttribute(reading, fieldOf(text), lowerAttribute(text));
    if (parsed.kind === "ok") return parsed.value;
    context.warn(`${text}: this preference is ignored, because ${parsed.message}. ${parsed.hint}`);
    return [];
  });
  for (const { path, message, hint } of reading.problems.list())
    context.refuse(
      syntaxError(path) ?? dockerError(400, `Placement.Constraints: ${message}. ${hint}`),
    );
  for (const { path, message, hint } of reading.warnings.list())
    context.warn(`${path}: ${message}. ${hint}`);
  return {
    constraints,
    spread: unlessEmpty(spread),
    maxPerNode: placement.MaxReplicas,
    architectures: readPlatforms(placement, context),
  };
}

function fieldOf(text: string): Field {
  return { path: text, at: NOWHERE, tree: textTree(lowerAttribute(text), NOWHERE) };
}

function lowerAttribute(text: string): string {
  return text.replace(ATTRIBUTE, (attribute) => attribute.toLowerCase());
}

/** Returns Swarm's error for a constraint, or null if Swarm accepts it. */
function syntaxError(constraint: string): OrchError | null {
  const [key = "", value] = constraint.split(/==|!=/).map((part) => part.trim());
  const reason = [
    value === undefined && "constraint expected one operator from ==, !=",
    !/^[a-z_][\w.-]+$/i.test(key) && `key '${key}' is invalid`,
    value === "" && "value '' is invalid",
  ].find((each) => each !== false);
  return reason === undefined
    ? null
    : dockerError(500, `rpc error: code = Unknown desc = ${reason}`);
}

function readPlatforms(
  { Platforms }: Placement,
  { refuse }: Context,
): readonly string[] | undefined {
  if (Platforms === undefined) return undefined;
  const names = Platforms.filter(({ OS = "linux" }) => OS === "linux").map(
    ({ Architecture = "" }) => nodeArchitecture(Architecture),
  );
  if (names.length === 0)
    refuse(
      unsupported(
        "Placement.Platforms without linux",
        "it runs only Linux containers",
        "Use an image for Linux.",
      ),
    );
  // As in Swarm, a platform without an architecture matches every node.
  return names.includes("") ? undefined : unlessEmpty([...new Set(names)]);
}

function showAttribute(attribute: string): string {
  return attribute === "node.name" ? "node.hostname" : attribute;
}

function showConstraint({ attribute, operator, value }: Constraint): string {
  const shown = attribute === "node.platform.arch" ? engineArchitecture(value) : value;
  return `${showAttribute(attribute)} ${operator} ${shown}`;
}
