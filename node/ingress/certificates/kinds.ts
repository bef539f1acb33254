import { z } from "zod";
import type { DataOf } from "../../../state/schemas/data.ts";
import type { RecordKind } from "../records.ts";

/** A private key with its certificate and the issuers' ones, in PEM without empty lines. */
export const keyPairSchema = z.object({ key: z.string(), chain: z.string() });
export interface KeyPair extends DataOf<typeof keyPairSchema> {}

/** The certificates that users have added. The id is the first name of the certificate. */
export const OWN: RecordKind<KeyPair> = { name: "own", schema: keyPairSchema };
