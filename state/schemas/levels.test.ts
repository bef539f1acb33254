import { expect, it } from "vitest";
import { z } from "zod";
import { newerPart, since, withoutNewer } from "./levels.ts";

const count = z.int();
const layer = z.strictObject({
  coats: count.max(3).or(since(2, count.max(9))),
  gloss: since(2, count).optional(),
  shine: since(3, count.optional()),
});
const schema = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("paint"), layers: z.array(layer).nullable(), hours: count }),
  z.object({ kind: z.literal("walls"), walls: z.record(z.string(), z.tuple([count, layer])) }),
  since(2, z.object({ kind: z.literal("dry") })),
]);
type Command = z.infer<typeof schema>;

function paint(...layers: z.infer<typeof layer>[]): Command {
  return { kind: "paint", layers, hours: 1 };
}

it.for<[Command, number, string]>([
  [{ kind: "dry" }, 2, ""],
  [paint({ coats: 1 }, { coats: 1, gloss: 0 }), 2, "layers[1].gloss"],
  [paint({ coats: 4 }), 2, "layers[0].coats"],
  [paint({ coats: 1, shine: 1 }), 3, "layers[0].shine"],
  [{ kind: "walls", walls: { north: [1, { coats: 1, gloss: 1 }] } }, 2, "walls.north[1].gloss"],
])("finds what %j needs, until the cluster has that level", ([command, level, place]) => {
  expect(newerPart(schema, command, level - 1)).toEqual({ level, place });
  expect(newerPart(schema, command, level)).toBeNull();
});

it.for<Command>([paint({ coats: 3, gloss: undefined }), { kind: "paint", layers: null, hours: 1 }])(
  "leaves %j as it is, although it shares a schema with a newer field",
  (command) => {
    expect(newerPart(schema, command, 1)).toBeNull();
    expect(withoutNewer(schema, command, 1)).toBe(command);
  },
);

it("leaves out newer fields, and keeps the order of all others", () => {
  const command = paint({ gloss: 1, coats: 1, shine: 1 }, { coats: 2, shine: 1 });
  expect(JSON.stringify(withoutNewer(schema, command, 2))).toBe(
    JSON.stringify(paint({ gloss: 1, coats: 1 }, { coats: 2 })),
  );
  expect(command).toEqual(paint({ gloss: 1, coats: 1, shine: 1 }, { coats: 2, shine: 1 }));
});

it.for<Command>([{ kind: "dry" }, paint({ coats: 4 })])("cannot make %j older", (command) => {
  expect(withoutNewer(schema, command, 1)).toBeNull();
});
