import { z } from "zod";
import { keysOf } from "../../lib/collections.ts";
import { ERRORS } from "../../lib/errors.ts";

export const faultSchema = z.object({
  code: z.enum(keysOf(ERRORS)),
  message: z.string(),
  details: z.record(z.string(), z.unknown()),
  hint: z.string(),
});
