import type { Client } from "../client/client.ts";
import { note } from "../output/output.ts";
import type { Address } from "./addresses.ts";
import { namesOf } from "./views.ts";

/** A route counts as served if one proxy serves. This names the nodes where clients may fail. */
export async function noteProxies(
  client: Pick<Client, "get">,
  routes: readonly Address[],
): Promise<void> {
  if (!routes.some(({ state }) => state === "serving")) return;
  const view = await client.get("/v1/ingress").catch(() => null);
  const names = view === null ? "" : namesOf(view, ["failing", "unknown"]);
  if (names !== "")
    note(
      `The proxy fails or does not answer on ${names}, so clients that connect there may fail. See \`orch ingress status\`.`,
    );
}
