import { someInWords } from "../../lib/words.ts";
import type { Client } from "../client/client.ts";
import { canAsk, confirms } from "../confirm.ts";
import { usageError } from "../errors.ts";
import { type Address, readAddresses } from "./addresses.ts";

/**
 * Asks before a change takes served domains offline. Throws OrchError `usage` if nobody can be
 * asked.
 */
export async function confirmsOffline(
  client: Pick<Client, "get">,
  isAffected: (route: Address) => boolean,
  until = "",
): Promise<boolean> {
  const routes = await readAddresses(client);
  const served = routes.filter((it) => !["stopped", "off"].includes(it.state) && isAffected(it));
  if (served.length === 0) return true;
  const what = `${someInWords([...new Set(served.map(({ domain }) => domain))])} offline${until}`;
  if (canAsk()) return confirms(`Take ${what}?`);
  throw usageError(`Nothing was changed, because this would take ${what}`, "Add --yes.");
}
