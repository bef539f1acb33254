import { globSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { gunzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { z } from "zod";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { since } from "../../state/schemas/levels.ts";
import { schemaLines, type Shapes, SHAPES_FILE, sharedLines } from "./shapes.ts";

const CHECKOUT = join(import.meta.dirname, "../..");
const RELEASES = globSync(`*/${SHAPES_FILE}`, { cwd: import.meta.dirname }).map(dirname);
/** Nodes of 7169a39 answer this request, but send it only below level 3. */
const NEVER_SENT = "questionSchema<volume-remove>";

/**
 * Two patterns differ between versions of zod. It does not use that of IPv6 to check a value, and
 * no node makes the UUID that has only the digit F.
 */
function comparable(lines: readonly string[]): Set<string> {
  return new Set(
    lines.map((line) =>
      line
        .replace(/("format":"(?:ip|cidr)v6"),"pattern":"[^"]*"/, "$1")
        .replace(
          "[fF]{8}-[fF]{4}-[fF]{4}-[fF]{4}-[fF]{12}",
          "ffffffff-ffff-ffff-ffff-ffffffffffff",
        ),
    ),
  );
}

test.for(RELEASES)("all that nodes share beyond %s declares a later level", async (release) => {
  const bytes = readFileSync(join(import.meta.dirname, release, SHAPES_FILE));
  const { featureLevel, lines }: Shapes = JSON.parse(gunzipSync(bytes).toString());
  const [released, today] = [
    comparable(lines),
    comparable(await sharedLines(CHECKOUT, featureLevel)),
  ];
  const changes = {
    undeclared: [...today].filter((line) => !released.has(line)),
    lost: [...released].filter((line) => !today.has(line) && !line.startsWith(NEVER_SENT)),
  };
  expect(changes, "Declare what is new with `since`").toEqual({ undeclared: [], lost: [] });
});

test("a release has recorded its shapes, and nothing declares a level that does not exist", async () => {
  expect(RELEASES).toContain("7169a39");
  expect(await sharedLines(CHECKOUT, FEATURE_LEVEL)).toEqual(await sharedLines(CHECKOUT, Infinity));
});

const color = z.enum(["red", "green"]);
const paint = z.object({ kind: z.literal("paint"), color, coats: z.int().max(3) });
const dry = z.object({ kind: z.literal("dry") });
type Declare = <S extends z.ZodType>(schema: S) => S;
const CHANGES: Record<string, (declare: Declare) => z.ZodType[]> = {
  command: (declare) => [paint, declare(dry)],
  field: (declare) => [paint.extend({ gloss: declare(z.boolean().optional()) })],
  value: (declare) => [paint.extend({ color: color.or(declare(z.literal("blue"))) })],
  bound: (declare) => [paint.extend({ coats: paint.shape.coats.or(declare(z.int().max(9))) })],
};

function linesAtLevel4(commands: z.ZodType[]): Set<string> {
  return new Set(schemaLines("command", z.union(commands), 4));
}

test.for(Object.entries(CHANGES))("a new %s is noticed unless it has a level", ([, change]) => {
  expect(linesAtLevel4(change((schema) => schema))).not.toEqual(linesAtLevel4([paint]));
  expect(linesAtLevel4(change((schema) => since(5, schema)))).toEqual(linesAtLevel4([paint]));
});

test("a new field that is required is noticed even if it has a level", () => {
  const changed = paint.extend({ gloss: since(5, z.boolean()) });
  expect(linesAtLevel4([changed])).not.toEqual(linesAtLevel4([paint]));
});
