import { z } from "zod";
import type { DataOf } from "../state/schemas/data.ts";
import { writeSchema } from "./common.ts";

export const loginPutSchema = writeSchema.extend({
  unchecked: z
    .string()
    .nullable()
    .describe("Why the registry could not be asked; null if it has accepted the login"),
});
export interface LoginPutView extends DataOf<typeof loginPutSchema> {}
