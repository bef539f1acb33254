import { domainToASCII } from "node:url";
import type { WriteView } from "../../../contract/common.ts";
import type { IngressView, PageView } from "../../../contract/ingress.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { isDomain } from "../../../state/names.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { noteProxies } from "../../ingress/proxy-note.ts";
import { namesOf } from "../../ingress/views.ts";
import { note, print, printJson } from "../../output/output.ts";
import { follow } from "../../wait/follow.ts";

/** An ACME authority may need this long for a certificate. */
const DEFAULT_WAIT_MS = 180_000;
const STATUS_HINT = "`orch ingress status` shows the state of the page.";

/** `orch page publish DOMAIN` */
export async function publishPage(context: CommandContext, text: string): Promise<void> {
  const name = text.replace(/^https:\/\//i, "").replace(/\.?\/?$/, "");
  const domain = name.includes("/") ? "" : domainToASCII(name);
  if (!isDomain(domain))
    throw usageError(`Invalid domain "${text}"`, "Give a whole domain, such as orch.example.com.");
  await putPage(context, domain);
  const { page } = await waitWhile(context, "waiting");
  if (context.json) printJson(page ?? null);
  if (page?.domain !== domain)
    throw new OrchError(fault("conflict", "The page was changed meanwhile", STATUS_HINT));
  if (page.state !== "serving") {
    const { message = page.state, hint = "" } = page.problem ?? {};
    const what = `The page is published, but ${page.url} is not served: ${message}`;
    throw new OrchError(fault("cannot-place", what, `${hint} ${STATUS_HINT}`.trim()));
  }
  await noteProxies(context.client, [page]);
  if (context.json) return;
  print(page.url);
  if (!context.quiet)
    note("People log in with a token, as from `orch token create NAME --role view`.");
}

/** `orch page unpublish` */
export async function unpublishPage(context: CommandContext): Promise<void> {
  const written = await putPage(context, null);
  const view = await waitWhile(context, "stopped");
  if (view.page !== undefined)
    throw new OrchError(fault("unknown", `${view.page.url} is still served`, STATUS_HINT));
  if (context.json) return printJson(written);
  if (context.quiet) return;
  const away = namesOf(view, ["unknown"]);
  if (away !== "") note(`No answer from ${away}. The page ends there when the node is back.`);
  note(written.changed ? "The page is no longer published." : "The page was not published.");
}

function putPage({ client }: CommandContext, domain: string | null): Promise<WriteView> {
  return client.write("PUT /v1/ingress/page", { body: { domain } });
}

function waitWhile(context: CommandContext, state: PageView["state"]): Promise<IngressView> {
  const read = (): Promise<IngressView> => context.client.get("/v1/ingress");
  return follow(context, read, { limitMs: context.timeoutMs ?? DEFAULT_WAIT_MS }, ({ page }) =>
    page?.state === state ? [{ key: page.domain, text: page.problem?.message ?? "ends" }] : [],
  );
}
