import { z } from "zod";
import { configKey } from "../../../state/services/config.ts";
import type { JobContent } from "../../../state/spec.ts";
import { KEY_BYTES } from "../../../runtime/local/sealing.ts";
import type { Cluster } from "../call.ts";

/** A key that the client makes from a passphrase: 32 bytes in base64url. */
export const backupKeySchema = z
  .string()
  .regex(/^[\w-]{43}$/, `must be ${KEY_BYTES} bytes in base64url without padding`);

/** Seals the secrets among the contents that come with a job. */
export async function sealContents(
  cluster: Pick<Cluster, "seal">,
  job: string,
  contents: readonly JobContent[],
): Promise<readonly JobContent[]> {
  return Promise.all(
    contents.map(async (content) => {
      if (content.kind === "config") return content;
      const bytes = Buffer.from(content.data, "base64url");
      return { ...content, data: await cluster.seal(configKey(job, content.name), bytes) };
    }),
  );
}
