import { domainToASCII } from "node:url";
import { decodeText } from "../../../lib/typed-text.ts";
import type { CertificateView, DomainView } from "../../../contract/ingress.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { someInWords } from "../../../lib/words.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { type Address, readAddresses } from "../../ingress/addresses.ts";
import { confirmsOffline } from "../../ingress/offline.ts";
import { timeText } from "../../ingress/views.ts";
import { note, print, printJson, printTable } from "../../output/output.ts";
import { readContent } from "../../submit/content.ts";
import { follow } from "../../wait/follow.ts";

const DEFAULT_WAIT_MS = 120_000;
/** If the wait from before a renewal still stands after this long, the renewal must wait too. */
const OLD_PROBLEM_MS = 5_000;

/** `orch cert ls` */
export async function certLs({ client, json, quiet }: CommandContext): Promise<void> {
  const certificates = await client.get("/v1/certificates");
  if (json) return printJson(certificates);
  const rows = certificates.map(({ name, names, source, issuer, expiresAt, renewsAt }) => [
    name,
    source,
    timeText(expiresAt, client.dateMs, "expired"),
    renewsAt === null ? "never" : timeText(renewsAt, client.dateMs, "due"),
    issuer,
    someInWords(names.filter((other) => other !== name)),
  ]);
  if (!quiet)
    return printTable(["NAME", "SOURCE", "EXPIRES", "RENEWS", "ISSUER", "ALSO FOR"], rows);
  for (const { name } of certificates) print(name);
}

/** `orch cert add CHAIN KEY` */
export async function certAdd(
  { client, json, quiet }: CommandContext,
  chainFile: string,
  keyFile: string,
): Promise<void> {
  const chain = await readPem(chainFile);
  const key = keyFile === chainFile ? chain : await readPem(keyFile);
  if (!chain.includes("CERTIFICATE-----") && key.includes("CERTIFICATE-----"))
    throw usageError(
      `${chainFile} has no certificate`,
      "Name the certificate first, then the key.",
    );
  const body = { chain, key };
  const written = await client.write("POST /v1/certificates", { body });
  const { name, names, expiresAt } = written.certificate;
  if (json) return printJson(written);
  if (quiet) return print(name);
  note(`The certificate for ${someInWords(names)} was stored as ${name}.`);
  const routes = await readAddresses(client).catch(() => null);
  const domains = [...new Set(routes?.map(({ domain }) => domain))].filter(
    (domain) => names.includes(domain) || names.includes(domain.replace(/^[^.]+/, "*")),
  );
  if (domains.length > 0) note(`It serves ${someInWords(domains)}.`);
  else if (routes !== null) note("No service has a domain that it covers yet.");
  note(`It expires on ${expiresAt.slice(0, 10)}. orch does not renew it: add a new one in time.`);
}

async function readPem(file: string): Promise<string> {
  const { MAX_PEM_FILE_CHARACTERS } = await import("../../../contract/ingress.ts");
  const content = await readContent("secret", file, file).catch((error: unknown) => {
    if (faultOf(error).code === "too-large") return null;
    throw error;
  });
  if (content === null || content.length > MAX_PEM_FILE_CHARACTERS) {
    const message = `${file} is too large for a certificate or a key`;
    const hint = "Give only the certificate with those of its issuers, and its key: a few kB each.";
    throw new OrchError(fault("too-large", message, hint));
  }
  const text = decodeText(content);
  if (text.includes("-----BEGIN ")) return text;
  const hint =
    "Such a file has a line that begins with -----BEGIN. `openssl` converts other forms.";
  throw usageError(`${file} is not in the form PEM`, hint);
}

/** `orch cert rm NAME` */
export async function certRm(
  { client, json, quiet }: CommandContext,
  text: string,
  isSure: boolean,
): Promise<void> {
  const name = nameOf(text);
  const usesIt = ({ certificate }: Address): boolean =>
    certificate?.source === "own" && certificate.name === name;
  const until = " until another certificate is there";
  if (!isSure && !(await confirmsOffline(client, usesIt, until)))
    return note("Nothing was changed.");
  const written = await client.remove("/v1/certificates/{name}", { name });
  if (json) return printJson(written);
  if (quiet) return print(name);
  note(
    `The certificate ${name} was removed. \`orch domain ls\` shows what serves its domains now.`,
  );
}

/** `orch cert renew DOMAIN` */
export async function certRenew(context: CommandContext, text: string): Promise<void> {
  const { client, json, quiet, timeoutMs } = context;
  const domain = nameOf(text);
  // A stopped service has no problems.
  const routeIn = (routes: readonly Address[]): Address | undefined =>
    routes.find((route) => route.domain === domain && route.state !== "stopped") ??
    routes.find((route) => route.domain === domain);
  const read = (): Promise<readonly Address[]> => readAddresses(client);
  const before = routeIn(await read());
  await client.ask("/v1/certificates/{name}/renew", { name: domain });
  const freshAtMs = performance.now() + OLD_PROBLEM_MS;
  const outcomeIn = (routes: readonly Address[]): CertificateView | DomainView["problem"] => {
    const now = routeIn(routes);
    if (now === undefined) return { message: "No service has this domain any more", hint: "" };
    const { certificate, problem, nextAttemptAt } = now;
    if (certificate && certificate.serial !== before?.certificate?.serial) return certificate;
    const isPutOff = Date.parse(nextAttemptAt ?? "") > client.dateMs + 1_000;
    const isNew = nextAttemptAt !== before?.nextAttemptAt || performance.now() > freshAtMs;
    return isPutOff && isNew ? problem : null;
  };
  const routes = await follow(context, read, { limitMs: timeoutMs ?? DEFAULT_WAIT_MS }, (all) => {
    const known = routeIn(all)?.problem ?? before?.problem;
    const doing = `ordering a certificate${known ? `. Known problem: ${known.message}` : ""}`;
    return outcomeIn(all) === null ? [{ key: domain, text: doing }] : [];
  });
  const outcome = outcomeIn(routes);
  if (outcome === null) {
    const hint = "The manager keeps trying. `orch domain ls` shows the result.";
    throw new OrchError(fault("unknown", `${domain} has no new certificate yet`, hint, { domain }));
  }
  if ("hint" in outcome) {
    const message = `${domain} got no new certificate: ${outcome.message}`;
    throw new OrchError(fault("conflict", message, outcome.hint, { domain }));
  }
  if (json) return printJson(outcome);
  if (quiet) return print(domain);
  note(`${domain} has a new certificate, which expires on ${outcome.expiresAt.slice(0, 10)}.`);
}

/** `orch cert ca` */
export async function certCa({ client, json }: CommandContext): Promise<void> {
  const root = await client.get("/v1/ingress/root");
  if (json) return printJson(root);
  for (const line of root.pem.trimEnd().split(/\r?\n/)) print(line);
}

/** Takes a domain as a browser shows it, too. */
function nameOf(text: string): string {
  return domainToASCII(text.replace(/^https:\/\//i, "").replace(/\.?(?:[/:].*)?$/, "")) || text;
}
