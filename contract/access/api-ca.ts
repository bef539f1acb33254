import { z } from "zod";
import type { DataOf } from "../../state/schemas/data-of.ts";
import { shape } from "../common.ts";
import { one, read, write } from "../route.ts";

const apiCaSchema = shape("ApiCa", {
  pem: z.string().describe("The root certificate"),
  fingerprint: z.string().describe("Its SHA-256 in hex, which each token carries"),
});
export interface ApiCaView extends DataOf<typeof apiCaSchema> {}

export const API_CA_ROUTES = {
  getApiCa: read({
    path: "/v1/api-ca",
    summary: "Returns the root certificate of the API's CA, which is created on first need",
    answer: one(apiCaSchema),
    faults: ["no-manager", "key-missing", "unreachable"],
  }),
  rotateApiCa: write({
    method: "POST",
    path: "/v1/api-ca/rotate",
    summary: "Replaces the API's CA, and revokes all tokens",
    faults: ["key-missing", "unreachable"],
  }),
};
