import { nodeArchitecture } from "../../lib/architecture.ts";
import { isOrdered, takesList } from "../../state/services/constraint.ts";
import { LABEL_KEY } from "../../state/names.ts";
import { constraintSchema } from "../../state/schemas/placement.ts";
import type { Constraint } from "../../state/spec.ts";
import { MAX_CONSTRAINT_CHARACTERS } from "../document/limits.ts";
import type { Reading } from "../document/problem.ts";
import { quote } from "../document/tree.ts";
import {
  bad,
  type Field,
  ok,
  type Parsed,
  parseWith,
  readString,
  refuse,
  warn,
} from "./reading.ts";

const ATTRIBUTES = [
  "node.id",
  "node.name",
  "node.ip",
  "node.datacenter",
  "node.platform.os",
  "node.platform.arch",
];
const ROLES = ["manager", "worker"] as const;
const LABEL = "node.labels.";
const ENGINE_LABEL = "engine.labels.";
const CONSTRAINT_HINT =
  "Write `attribute == value` or `attribute != value`, such as `node.labels.zone == eu`.";

/** Reads `deploy.placement.constraints`, in the syntax of Docker Swarm or of orch. */
export function readConstraints(reading: Reading, items: readonly Field[]): readonly Constraint[] {
  const constraints: Constraint[] = [];
  for (const item of items) {
    const text = readString(reading, item);
    if (text === null) continue;
    const parsed = parseComparison(text);
    const result = parsed.kind === "bad" ? parsed : translate(reading, item, parsed.value);
    if (result.kind === "bad") refuse(reading, item, result.message, result.hint);
    else if (result.value !== null) constraints.push(result.value);
  }
  return constraints;
}

function parseComparison(text: string): Parsed<Constraint> {
  if (text.length > MAX_CONSTRAINT_CHARACTERS) {
    return bad(`the constraint ${quote(text)} is too long`, "Use a shorter value.");
  }
  const match = /^\s*([^\s=!<>]+)\s*(==|!=|<=|>=|<|>|=|\s(?:not\s+)?in\s)\s*(.*?)\s*$/s.exec(text);
  if (match === null) return bad(`${quote(text)} is not a constraint`, CONSTRAINT_HINT);
  const [, attribute = "", written = "", value = ""] = match;
  const words = written.trim().replace(/\s+/, " ");
  const { options } = constraintSchema.shape.operator;
  const operator = options.find((each) => each === words);
  if (operator === undefined)
    return bad(`there is no operator ${quote(words)}`, `Valid operators: ${options.join(", ")}.`);
  if (value === "") return bad(`the constraint ${quote(text)} needs a value`, CONSTRAINT_HINT);
  return ok({ attribute, operator, value });
}

/** Returns the constraint in orch's own words, or null if every node meets it. */
function translate(
  reading: Reading,
  item: Field,
  { attribute, operator, value }: Constraint,
): Parsed<Constraint | null> {
  if (attribute.toLowerCase() === "node.role") return readRole(reading, item, operator, value);
  const named = parseAttribute(reading, item, attribute);
  return named.kind === "bad" ? named : checkValue({ attribute: named.value, operator, value });
}

function readRole(
  reading: Reading,
  item: Field,
  operator: Constraint["operator"],
  value: string,
): Parsed<Constraint | null> {
  const named = valuesOf(operator, value.toLowerCase());
  if (!named.every((role) => ROLES.some((each) => each === role)))
    return bad(`there is no role ${quote(value)}`, "Valid values: manager, worker.");
  const [isListed, isOrder] = [operator === "==" || operator === "in", /^[<>]/.test(operator)];
  const [role, other] = ROLES.filter((each) => isOrder || named.includes(each) === isListed);
  if (role !== undefined && other === undefined && reading.roles?.includes(role) === true)
    return ok({ attribute: "node.role", operator: "==", value: role });
  const why = other === undefined ? "the cluster has no workers" : "it allows both roles";
  const hint = "If the data is on one node, name that node, such as `node.hostname == n1`.";
  warn(reading, item, `this constraint excludes no node, because ${why}`, hint);
  return ok(null);
}

/** Checks the value of a constraint, and writes it in its shortest form. */
export function checkValue({ attribute, operator, value }: Constraint): Parsed<Constraint> {
  const values = valuesOf(operator, value);
  if (values.includes(""))
    return bad(`the list ${quote(value)} has an empty value`, "Write a list such as `eu, us`.");
  if (/^[<>]/.test(operator) && !isOrdered(value)) {
    const hint = "Compare with a number such as 16, or with a version such as v1.10.";
    return bad(`${operator} cannot compare with ${quote(value)}`, hint);
  }
  const own = attribute === "node.platform.arch" ? values.map(nodeArchitecture) : values;
  const hint = "Use a shorter value in one line.";
  const checked = parseWith(constraintSchema.shape.value, own.join(","), hint);
  return checked.kind === "bad" ? checked : ok({ attribute, operator, value: checked.value });
}

/** A list may be in brackets, and its values may be in quotes. */
function valuesOf(operator: Constraint["operator"], value: string): readonly string[] {
  if (!takesList(operator)) return [value];
  return value.split(",").map((each) => each.replaceAll(/^[\s[("']+|[\s\])"']+$/g, ""));
}

/** Returns an attribute of a node in orch's own words. */
export function parseAttribute(reading: Reading, item: Field, attribute: string): Parsed<string> {
  const named = ownAttribute(reading, item, attribute);
  const isLabel = named.startsWith(LABEL) && LABEL_KEY.test(named.slice(LABEL.length));
  if (ATTRIBUTES.includes(named) || isLabel) return ok(named);
  const hint = `Valid attributes: ${[...ATTRIBUTES, "node.hostname", "node.labels.<name>"].join(", ")}.`;
  return bad(`${quote(attribute)} is not an attribute of a node`, hint);
}

function ownAttribute(reading: Reading, item: Field, written: string): string {
  // As in Swarm, case matters only in the name of a label.
  const attribute = written.replace(/^\w+\.labels\.|.*/is, (part) => part.toLowerCase());
  if (attribute === "node.hostname") return "node.name";
  if (!attribute.startsWith(ENGINE_LABEL)) return attribute;
  const label = `${LABEL}${attribute.slice(ENGINE_LABEL.length)}`;
  const hint = "Give the label to the node, with `--label` when it starts.";
  warn(reading, item, `this is read as ${label}, because orch has no labels of engines`, hint);
  return label;
}
