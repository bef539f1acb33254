import { decodeText } from "../../../lib/typed-text.ts";
import { problemText } from "../../../conditions/ingress.ts";
import type { IngressView, PageView, ProxyView } from "../../../contract/ingress.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { someInWords } from "../../../lib/words.ts";
import { same } from "../../../state/equal.ts";
import {
  type DnsSettings,
  type IngressSettings,
  PROXY_LIMITS,
} from "../../../state/ingress/routes.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../errors.ts";
import {
  failoverOf,
  needsKeepalived,
  printFailover,
  requireFailover,
  waitForFailover,
} from "../../ingress/failover.ts";
import { confirmsOffline } from "../../ingress/offline.ts";
import { choosesLabels, workerIds } from "../../ingress/proxy-nodes.ts";
import type { EnableFlags } from "../../ingress/settings.ts";
import { authorityName, namesOf, nodesText, printProxies } from "../../ingress/views.ts";
import { provideProgram } from "../../install/programs.ts";
import { note, print, printJson } from "../../output/output.ts";
import { readContent } from "../../submit/content.ts";
import { nodeId } from "../../../state/ids.ts";
import { follow } from "../../wait/follow.ts";

const DEFAULT_WAIT_MS = 60_000;
const STATUS_HINT = "`orch ingress status` shows the state of each proxy.";

type State = ProxyView["state"];

/** `orch ingress enable` */
export async function ingressEnable(context: CommandContext, given: EnableFlags): Promise<void> {
  const { client, json, quiet } = context;
  // It loads zod, which the other commands do not need.
  const { enabledSettings } = await import("../../ingress/settings.ts");
  const root = given.acmeRoot === undefined ? null : await readRoot(given.acmeRoot);
  const first = await client.get("/v1/ingress");
  const flags = given.worker ? { ...given, worker: workerIds(first, given.worker) } : given;
  const planned = enabledSettings(first.settings, flags, root);
  const isAnnounced = needsKeepalived(failoverOf(first.failover, flags));
  const lacking = await prepareNodes(context, first, planned, { ...flags, isAnnounced });
  // An installation can take minutes, and somebody may change the settings meanwhile.
  const old = await client.get("/v1/ingress");
  const settings = enabledSettings(old.settings, flags, root);
  const failover = failoverOf(old.failover, flags);
  if (failover !== null) await client.write("PUT /v1/ingress/failover", { body: failover });
  await client.write("PUT /v1/ingress", { replace: true, body: settings });
  // Equal settings count as new, so a failed proxy is `starting` until it has tried again.
  let view = await waitWhile(context, ["starting"], "applies the settings");
  if (view.failover && namesOf(view, ["serving"]) !== "") view = await waitForFailover(context);
  if (json) printJson(view);
  else if (!quiet) printProxies(view);
  const hasStopped = namesOf(old, ["serving"]) !== "" && namesOf(view, ["serving"]) === "";
  if (hasStopped && old.settings !== null && !same(old.settings, settings))
    throw await putBack(context, old.settings, lacking);
  requireServing(view, settings, lacking);
  requireFailover(view);
  if (json || quiet) return;
  const away = namesOf(view, ["unknown"]);
  if (away !== "")
    note(
      `No answer from ${away}. A node gets the settings when it is back. If it lacks HAProxy, run this command again then.`,
    );
  note(`Ingress is enabled, on ports ${settings.httpPort} and ${settings.httpsPort}.`);
  const { address, holder } = view.failover ?? {};
  if (address) note(`${holder} holds ${address}. Point your domains at that address.`);
  else if (view.failover) note("The hook has succeeded. It runs again when the proxies change.");
  else if (settings.authority.kind === "acme") note("Point your domains at these nodes.");
  for (const line of NEXT_STEPS[settings.authority.kind]) note(line);
}

/** Returns to the settings that served, and returns the error that says so. */
async function putBack(
  context: CommandContext,
  settings: IngressSettings,
  lacking: readonly string[],
): Promise<OrchError> {
  await context.client.write("PUT /v1/ingress", { replace: true, body: settings });
  const view = await waitWhile(context, ["starting"], "returns to the earlier settings");
  const serving = namesOf(view, ["serving"]);
  const message = "No proxy served with the new settings, so the earlier ones were put back";
  const hint =
    serving === ""
      ? `No proxy serves with them yet. ${STATUS_HINT}`
      : `The proxy serves again on ${serving}, on ports ${settings.httpPort} and ${settings.httpsPort}.`;
  return new OrchError(fault("cannot-place", message, installHint(lacking) + hint));
}

function installHint(lacking: readonly string[]): string {
  if (lacking.length === 0) return "";
  return `To install HAProxy on ${someInWords(lacking)}, run the command again with --install. `;
}

const NEXT_STEPS = {
  acme: ["`orch domain ls` shows the certificates of your domains."],
  none: ["Add certificates with `orch cert add CHAIN KEY`."],
  internal: [
    "Clients must trust the cluster's root. Save it with `orch cert ca > orch-root.crt`.",
    "Then import that file into your browser or system, or use `curl --cacert orch-root.crt`.",
  ],
} as const;

/** Takes only the certificates, because all users of the cluster can read the settings. */
async function readRoot(file: string): Promise<string> {
  const text = decodeText(await readContent("config", file, file));
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[\w\s+/=]+-----END CERTIFICATE-----/g);
  if (blocks !== null) return `${blocks.join("\n")}\n`;
  throw usageError(`${file} has no certificate in PEM`, "Give the root of the ACME directory.");
}

/** Offers the programs to the nodes that will be proxies. Returns those that still lack HAProxy. */
async function prepareNodes(
  context: CommandContext,
  old: IngressView,
  settings: IngressSettings,
  flags: EnableFlags & { readonly isAnnounced: boolean },
): Promise<readonly string[]> {
  const nodes = settings.constraints.length === 0 ? null : await context.client.get("/v1/nodes");
  const labelled = nodes?.flatMap(({ id, labels }) => (choosesLabels(settings, labels) ? id : []));
  const chosen = old.proxies.filter(({ node, isWorker }) =>
    isWorker ? settings.workers?.includes(nodeId(node)) : (labelled?.includes(node) ?? true),
  );
  // A mistyped label would stop all proxies.
  if (flags.label !== undefined && chosen.length === 0)
    throw noNode(settings, "Nothing was changed");
  const proxies = chosen.flatMap(({ node: id, name, state }) =>
    state === "unknown" ? [] : { id, name, state },
  );
  if (settings.authority.kind === "acme" && settings.authority.dns !== undefined)
    await provideLego(context, old, flags);
  if (flags.isAnnounced)
    await provideProgram(context, "keepalived", proxies, flags.install === true);
  const asked = proxies.filter(({ state }) => state !== "serving");
  return provideProgram(context, "haproxy", asked, flags.install === true);
}

/** Any full member can become the manager, which runs lego. */
async function provideLego(
  context: CommandContext,
  { proxies }: IngressView,
  flags: EnableFlags,
): Promise<void> {
  if ((flags.dns ?? flags.install) === undefined) return;
  const nodes = proxies.flatMap(({ node: id, name, state, isWorker }) =>
    state === "unknown" || isWorker ? [] : { id, name },
  );
  const lacking = await provideProgram(context, "lego", nodes, flags.install === true);
  if (lacking.length === 0) return;
  const message = `Nothing was changed, because --dns needs lego on ${someInWords(lacking)}`;
  throw new OrchError(fault("conflict", message, "Run the command again with --install."));
}

function noNode(settings: IngressSettings, outcome: string): OrchError {
  const message = `${outcome}, because no node has ${nodesText(settings)}`;
  const hint = "Label a node with `orch node label NODE KEY=VALUE`, or use --all-nodes.";
  return new OrchError(fault("cannot-place", message, hint));
}

function requireServing(
  view: IngressView,
  settings: IngressSettings,
  lacking: readonly string[],
): void {
  const late = namesOf(view, ["failing", "starting"]);
  if (late === "" && namesOf(view, ["serving"]) !== "") return;
  if (view.proxies.every(({ state }) => state === "off") && settings.constraints.length > 0)
    throw noNode(settings, "No proxy runs");
  const what = late === "" ? "no proxy serves" : `the proxy does not serve on ${late}`;
  const hint = `${installHint(lacking)}The nodes keep trying. ${STATUS_HINT}`;
  throw new OrchError(fault("cannot-place", `Ingress is enabled, but ${what}`, hint));
}

/** `orch ingress disable` */
export async function ingressDisable(context: CommandContext, isSure: boolean): Promise<void> {
  const { client, json, quiet } = context;
  const { settings } = await client.get("/v1/ingress");
  if (settings?.isEnabled === true) {
    if (
      !isSure &&
      !(await confirmsOffline(
        client,
        ({ certificate, state }) => certificate !== null || state === "serving",
      ))
    )
      return note("Nothing was changed.");
    await client.write("PUT /v1/ingress", { body: { ...settings, isEnabled: false } });
  }
  const active: readonly State[] = ["serving", "starting", "failing"];
  const view = await waitWhile(context, active, "stops its proxy");
  if (json) printJson(view);
  const late = namesOf(view, active);
  if (late !== "") {
    const message = `Ingress is disabled, but the proxy has not stopped yet on ${late}`;
    throw new OrchError(fault("unknown", message, STATUS_HINT));
  }
  if (json || quiet) return;
  if (settings === null) return note("Ingress was never enabled.");
  const away = namesOf(view, ["unknown"]);
  if (away !== "") note(`No answer from ${away}. A proxy there stops when its node is back.`);
  note("Ingress is disabled. Its settings and certificates stay for `orch ingress enable`.");
}

/** `orch ingress status` */
export async function ingressStatus({ client, json, quiet }: CommandContext): Promise<void> {
  const view = await client.get("/v1/ingress");
  const { settings } = view;
  if (json) return printJson(view);
  const word = settings?.isEnabled === true ? "enabled" : "disabled";
  if (quiet) return print(word);
  if (settings === null) return print("Ingress is not enabled. Run `orch ingress enable`.");
  const { httpPort, httpsPort, loadBalancers, trustedProxies = [], authority } = settings;
  print(`Ingress:         ${word}`);
  print(`Nodes:           ${nodesText(settings)}`);
  const workers = view.proxies.filter(({ isWorker }) => isWorker);
  const named = workers.flatMap(({ node, name }) =>
    settings.workers?.includes(nodeId(node)) ? name : [],
  );
  if (workers.length > 0) print(`Workers:         ${named.join(", ") || "none (see --worker)"}`);
  print(`Ports:           ${httpPort} for HTTP, ${httpsPort} for HTTPS`);
  if (view.failover) printFailover(view.failover);
  if (view.page) print(`Page:            ${pageText(view.page)}`);
  print(`Certificates:    ${authorityText(authority)}`);
  if (authority.kind === "acme" && authority.dns)
    print(`DNS challenge:   ${dnsText(authority.dns)}`);
  if (loadBalancers.length > 0) print(`PROXY protocol:  from ${loadBalancers.join(", ")}`);
  if (trustedProxies.length > 0) print(`Trusted proxies: ${trustedProxies.join(", ")}`);
  print(`Access log:      ${settings.hasAccessLog === false ? "off" : "on (`orch domain logs`)"}`);
  const reuse =
    settings.reusesConnections === false ? "off (see --reuse-connections)" : "for GET and HEAD";
  print(`Reuse:           ${reuse}`);
  const port = httpPort === 80 ? "" : `:${httpPort}`;
  print(`Health address:  http://NODE${port}/.well-known/orch/health`);
  const connections = `${PROXY_LIMITS.connections.toLocaleString("en")} connections on each node`;
  print(`Limits:          ${connections}, ${PROXY_LIMITS.headersKb} kB of headers in a request`);
  print("");
  printProxies(view);
}

function pageText(page: PageView): string {
  return `${page.url}, ${page.state}${page.problem ? `. ${problemText(page)}` : ""}`;
}

function authorityText(authority: IngressSettings["authority"]): string {
  if (authority.kind === "internal") return "from the internal authority (`orch cert ca`)";
  if (authority.kind === "none") return "only your own (`orch cert add`)";
  return `from ${authorityName(authority.url)}${authority.email ? `, for ${authority.email}` : ""}`;
}

function dnsText({ provider, secret, zones, resolvers }: DnsSettings): string {
  const asking = resolvers.length === 0 ? "" : `, asking ${resolvers.join(", ")}`;
  return `by ${provider} with the secret ${secret}, for ${zones.join(", ") || "all domains"}${asking}`;
}

function waitWhile(
  context: CommandContext,
  states: readonly State[],
  text: string,
): Promise<IngressView> {
  const read = (): Promise<IngressView> => context.client.get("/v1/ingress");
  return follow(context, read, { limitMs: context.timeoutMs ?? DEFAULT_WAIT_MS }, ({ proxies }) =>
    proxies.filter(({ state }) => states.includes(state)).map(({ name }) => ({ key: name, text })),
  );
}
