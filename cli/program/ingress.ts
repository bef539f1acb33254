import { type Command, Option } from "commander";
import type { RequestFlags } from "../commands/https/domain-logs.ts";
import { collect, withContext } from "../context.ts";
import type { EnableFlags } from "../ingress/settings.ts";

export function addIngress(program: Command): void {
  const ingress = program
    .command("ingress")
    .summary("manage the proxies that serve domains over HTTPS")
    .description("Manages the proxies that serve the domains of `x-orch.domain` over HTTPS.")
    .commandsGroup("HTTPS:");
  withSettings(withAuthority(withNodes(ingress.command("enable"))))
    .summary("start the proxies, or change their settings")
    .description(
      "Starts a proxy on each node, and waits until they serve. It offers to install HAProxy on nodes that lack it. Settings that you do not give stay as they are.",
    )
    .action(async (flags: EnableFlags, command: Command) => {
      const { ingressEnable } = await import("../commands/https/ingress.ts");
      await withContext(command, (context) => ingressEnable(context, flags));
    });
  ingress
    .command("disable")
    .description("stop the proxies; settings and certificates stay")
    .option("-y, --yes", "do not ask, even if domains are being served")
    .action(async (flags: { yes?: true }, command: Command) => {
      const { ingressDisable } = await import("../commands/https/ingress.ts");
      await withContext(command, (context) => ingressDisable(context, flags.yes ?? false));
    });
  ingress
    .command("status")
    .description("show the settings, and the proxy of each node")
    .action(async (_flags: unknown, command: Command) => {
      const { ingressStatus } = await import("../commands/https/ingress.ts");
      await withContext(command, ingressStatus);
    });
}

function withNodes(command: Command): Command {
  return command
    .option(
      "--label <key=value>",
      "use only the full members with this label (repeatable)",
      collect,
    )
    .addOption(new Option("--all-nodes", "use all full members again").conflicts("label"))
    .option(
      "--worker <node>",
      "also use this worker, which then gets the keys of all domains (repeatable); `none` clears the list",
      collect,
    );
}

function withAuthority(command: Command): Command {
  const acme = [
    "agreeTos",
    "email",
    "acmeUrl",
    "acmeRoot",
    "dns",
    "dnsSecret",
    "dnsResolver",
    "dnsZone",
  ];
  return command
    .option(
      "--install",
      "install HAProxy, keepalived and lego from the distribution without asking, if needed",
    )
    .option("--agree-tos", "get certificates from an ACME authority, and agree to its terms")
    .option(
      "--email <address>",
      "a contact for an ACME authority that needs one; Let's Encrypt sends no warnings",
    )
    .option("--acme-url <url>", "the directory of the ACME authority (default: Let's Encrypt)")
    .option("--acme-root <file>", "the root certificate that a private ACME directory needs")
    .option(
      "--dns <provider>",
      "prove domains by DNS records, which this provider of lego writes; for wildcards and private networks; `none` ends that",
    )
    .option("--dns-secret <secret>", "the secret with lego's variables, as NAME=VALUE on each line")
    .option(
      "--dns-zone <domain>",
      "use --dns only for this domain and those below it (repeatable); `none` clears the list",
      collect,
    )
    .option(
      "--dns-resolver <address>",
      "a name server that sees the public DNS (repeatable); `none` clears the list",
      collect,
    )
    .addOption(
      new Option("--internal-ca", "let the cluster issue certificates itself").conflicts(acme),
    )
    .addOption(
      new Option("--own-certs", "use only the certificates of `orch cert add`").conflicts([
        ...acme,
        "internalCa",
      ]),
    );
}

function withSettings(command: Command): Command {
  return command
    .option("--http-port <port>", "the port for HTTP (default: 80)")
    .option("--https-port <port>", "the port for HTTPS (default: 443)")
    .option(
      "--load-balancer <subnet>",
      "connections from here begin with the PROXY protocol (repeatable); `none` clears the list",
      collect,
    )
    .option(
      "--trusted-proxy <subnet>",
      "believe X-Forwarded-For and X-Forwarded-Proto from this CDN or tunnel (repeatable); `none` clears the list",
      collect,
    )
    .option("--access-log", "keep a log of requests for `orch domain logs` (default)")
    .option("--no-access-log", "keep no such log; the metrics still count the requests")
    .option("--reuse-connections", "let GET and HEAD share connections to tasks (default)")
    .option(
      "--no-reuse-connections",
      "give each request a new connection, so that no GET is repeated",
    )
    .option("--address <ip>", "keep this floating address on a healthy proxy; `none` gives it up")
    .option(
      "--hook <job.service>",
      "run this service once whenever the healthy proxies change, to edit DNS or to move a provider's address; `none` ends that",
    );
}

export function addDomain(program: Command): void {
  const domain = program
    .command("domain")
    .summary("list the domains of all jobs, and show their requests")
    .description(
      "Lists domains, and shows their requests. A service gets one with `x-orch.domain`.",
    )
    .commandsGroup("HTTPS:");
  domain
    .command("ls")
    .description("list all routes, and say why one is not served")
    .action(async (_flags: unknown, command: Command) => {
      const { domainLs } = await import("../commands/https/domain.ts");
      await withContext(command, domainLs);
    });
  domain
    .command("logs")
    .summary("show the requests that the proxies have answered")
    .description("Shows the requests that the proxies have answered, merged by time.")
    .argument("[domain]", "only requests for this domain")
    .option("-f, --follow", "keep printing new requests")
    .option("--status <status>", "only this status, such as 502, 5xx or 404,5xx")
    .option(
      "--since <time>",
      "only requests since this time: an ISO time, or 10m for 10 minutes ago",
    )
    .option("--until <time>", "only requests before this time")
    .option("--grep <text>", "only requests with this text in their client, URL, task or id")
    .option(
      "-n, --tail <count>",
      "only the last <count> requests (default: 100, or all with --since)",
    )
    .action(async (name: string | undefined, flags: RequestFlags, command: Command) => {
      const { domainLogs } = await import("../commands/https/domain-logs.ts");
      await withContext(command, (context) => domainLogs(context, name, flags));
    });
}

export function addCert(program: Command): void {
  const cert = program
    .command("cert")
    .summary("manage the certificates of domains")
    .description("Manages the certificates of domains. Nobody can read their keys back.")
    .commandsGroup("HTTPS:");
  cert
    .command("ls")
    .description("list certificates")
    .action(async (_flags: unknown, command: Command) => {
      const { certLs } = await import("../commands/https/cert.ts");
      await withContext(command, certLs);
    });
  cert
    .command("add")
    .description("store a certificate of your own, or replace it")
    .argument("<chain>", "a PEM file with the certificate and those of its issuers, or - for stdin")
    .argument("<key>", "a PEM file with the private key, or - for stdin")
    .action(async (chain: string, key: string, _flags: unknown, command: Command) => {
      const { certAdd } = await import("../commands/https/cert.ts");
      await withContext(command, (context) => certAdd(context, chain, key));
    });
  cert
    .command("rm")
    .description("remove a certificate of your own")
    .argument("<name>", "its name in `orch cert ls`")
    .option("-y, --yes", "do not ask, even if it serves domains")
    .action(async (name: string, flags: { yes?: true }, command: Command) => {
      const { certRm } = await import("../commands/https/cert.ts");
      await withContext(command, (context) => certRm(context, name, flags.yes ?? false));
    });
  cert
    .command("renew")
    .description("order a new certificate now, and wait for it")
    .argument("<domain>")
    .action(async (domain: string, _flags: unknown, command: Command) => {
      const { certRenew } = await import("../commands/https/cert.ts");
      await withContext(command, (context) => certRenew(context, domain));
    });
  cert
    .command("ca")
    .description("print the root certificate of the internal authority")
    .action(async (_flags: unknown, command: Command) => {
      const { certCa } = await import("../commands/https/cert.ts");
      await withContext(command, certCa);
    });
}
