import { z } from "zod";
import { buildOrderSchema, deployedSchema } from "../../../contract/runner.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { since } from "../../../state/schemas/levels.ts";
import { accessSchema } from "../git/remote.ts";

const requestSchema = z.object({
  order: z.discriminatedUnion("kind", [
    buildOrderSchema.extend({ kind: z.literal("build") }),
    deployedSchema.extend({ kind: z.literal("deploy"), of: z.string(), access: accessSchema }),
  ]),
  /** The runner has the rights of this token. Null stands for an admin. */
  token: z.string().nullable(),
  grants: z.array(z.string()).nullable(),
});
export interface RunnerRequest extends DataOf<typeof requestSchema> {}

export const RUNNER = {
  schema: since(
    5,
    requestSchema.extend({ kind: z.literal("runner"), node: z.string().nullable() }),
  ),
} as const;
