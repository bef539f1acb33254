import { confirms, requireTerminal } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { noteNotices } from "../../output/notices.ts";
import { note, print, printJson } from "../../output/output.ts";

/** `orch cluster finalize` */
export async function clusterFinalize(
  { client, json, quiet }: CommandContext,
  { yes = false }: { readonly yes?: boolean },
): Promise<void> {
  const { upgrade, notices = [] } = await client.get("/v1/cluster");
  // A new manager waits for the nodes that it has not heard yet, and then finalizes.
  const isReady = upgrade?.outdated.length === 0;
  if (isReady) noteNotices(notices);
  const closesPorts = isReady && notices.some(({ closesPort }) => closesPort);
  if (closesPorts && !yes) {
    requireTerminal({ notices });
    if (!(await confirms("Finalize, and close the ports that are named above?"))) return;
  }
  // A node of the previous release refuses a field that it does not know.
  const body = closesPorts ? { closePorts: true } : {};
  const { changed } = await client.write("POST /v1/cluster/finalize", { body });
  const { featureLevel } = (await client.get("/v1/cluster")).log;
  if (json) return printJson({ changed, featureLevel, ...(notices.length > 0 && { notices }) });
  if (quiet) return print(String(featureLevel));
  note(
    changed
      ? `The cluster is at feature level ${featureLevel} now. Older versions of orch can no longer run in it.`
      : `The cluster is at feature level ${featureLevel} already, and no node supports a higher one.`,
  );
}
