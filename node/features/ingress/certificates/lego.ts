import { createPrivateKey } from "node:crypto";
import { globSync, mkdtempSync, rmdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Outcome, runProgram } from "../../../../io/programs.ts";
import { fault, OrchError, orNull } from "../../../../lib/errors.ts";
import { makeOwnFolder, secretFolder } from "../../../../runtime/file-store.ts";
import { runtimeFolder } from "../../../../runtime/engines.ts";
import type { DnsSettings } from "../../../../state/ingress/routes.ts";
import { PROGRAM_PATH } from "../../overlay/command.ts";
import type { IngressRecords } from "../records.ts";
import type { Challenge, LegoServer } from "./lego-server.ts";
import { lastWords, runWords, type Variables, variablesOf } from "./lego-text.ts";

/** Some providers take an hour to publish a record. */
const LIMIT_MINUTES = 75;
/** It only names the folder of lego's account. No authority gets it. */
const EMAIL = "orch@orch.invalid";
const OWN_RELEASE =
  "Distributions leave out providers such as cloudflare. For those, put lego's own release into /usr/local/bin on each node.";

interface Parts {
  readonly dataDir: string;
  readonly records: Pick<IngressRecords, "secretText">;
  readonly ensureProgram: (program: "lego", signal: AbortSignal) => Promise<void>;
}

interface Prepared {
  readonly server: LegoServer;
  readonly folder: string;
  /** Runs lego to its end, and returns its last words. */
  readonly run: () => Promise<string>;
}

/** Runs lego, which knows the DNS providers. Its functions throw OrchError. */
export class Lego {
  readonly #parts: Parts;
  /** Null if the machine has no file system in memory. */
  readonly #folder: string | null;

  constructor(parts: Parts) {
    this.#parts = parts;
    const beside = secretFolder(runtimeFolder(parts.dataDir));
    const folder = beside && `${beside}-lego`;
    this.#folder = folder;
    // A node that was killed has left the files of its runs.
    if (folder !== null) orNull(() => rmSync(folder, { recursive: true, force: true }));
  }

  /** Checks that lego has the provider, and accepts the secret. It changes no record. */
  check(dns: DnsSettings, signal: AbortSignal): Promise<void> {
    return this.#prepared(dns, "orch.invalid", signal, () => Promise.resolve());
  }

  /** Publishes a challenge's record, and returns when lego has removed it. `signal` kills lego. */
  async publish(dns: DnsSettings, challenge: Challenge, signal: AbortSignal): Promise<void> {
    await this.#parts.ensureProgram("lego", signal);
    await this.#prepared(dns, challenge.name, signal, async ({ server, folder, run }) => {
      // The place of the account's key depends on lego's version, so its first run has shown it.
      const files = globSync("accounts/**/*.key", { cwd: folder }).map((it) => join(folder, it));
      const key = createPrivateKey(challenge.key).export({ type: "sec1", format: "pem" });
      for (const file of files) writeFileSync(file, key);
      server.onOrder = () => files.forEach((file) => rmSync(file, { force: true }));
      server.challenge = challenge;
      const said = await run();
      if (challenge.release.aborted) return;
      const hint = `Check the secret "${dns.secret}", and that ${dns.provider} has the domain's zone. If the nodes see another zone than the internet does, run \`orch ingress enable --dns-resolver ADDRESS\`.`;
      throw new OrchError(
        fault("conflict", `The DNS record was not published. lego says: ${said}`, hint),
      );
    });
  }

  /** Has lego go as far as an order, which is refused, and then calls `work`. */
  async #prepared(
    dns: DnsSettings,
    name: string,
    signal: AbortSignal,
    work: (prepared: Prepared) => Promise<void>,
  ): Promise<void> {
    const version = await lego(["--version"], {}, signal);
    const variables = await this.#variables(dns, signal);
    const folder = this.#newFolder();
    let server: LegoServer | undefined;
    try {
      server = await (await import("./lego-server.ts")).LegoServer.start();
      const root = join(folder, "root.pem");
      writeFileSync(root, server.root);
      const words = runWords(version.stdout, [
        "--accept-tos",
        `--email=${EMAIL}`,
        "--key-type=ec256",
        `--path=${folder}`,
        `--server=${server.directory}`,
        `--domains=${name}`,
        `--dns=${dns.provider}`,
        ...dns.resolvers.map((resolver) => `--dns.resolvers=${resolver}`),
      ]);
      const env = { ...variables, HOME: folder, LEGO_CA_CERTIFICATES: root };
      const run = async (): Promise<string> => {
        const { stdout, stderr, end, isLate } = await lego(words, env, signal);
        if (isLate) return `nothing in ${LIMIT_MINUTES} minutes`;
        return lastWords(stderr || stdout, variables) || `nothing, and ends with ${end}`;
      };
      let hasOrdered = false;
      server.onOrder = () => (hasOrdered = true);
      const said = await run();
      if (!hasOrdered) {
        const message = `The DNS provider ${dns.provider} cannot be used. lego says: ${said}`;
        const hint = `\`lego dnshelp -c ${dns.provider}\` explains the variables for the secret "${dns.secret}". ${OWN_RELEASE}`;
        throw new OrchError(fault("invalid", message, hint));
      }
      await work({ server, folder, run });
    } finally {
      server?.close();
      rmSync(folder, { recursive: true, force: true });
      orNull(() => rmdirSync(join(folder, "..")));
    }
  }

  async #variables(dns: DnsSettings, signal: AbortSignal): Promise<Variables> {
    const help = await lego(["dnshelp", "-c", dns.provider], {}, signal);
    if (help.end !== 0) {
      const message = `The manager's lego has no DNS provider "${dns.provider}"`;
      throw new OrchError(fault("invalid", message, `\`lego dnshelp\` lists them. ${OWN_RELEASE}`));
    }
    const text = this.#parts.records.secretText(dns.secret);
    if (text !== null) return variablesOf(text, help.stdout, dns);
    const message = `There is no secret "${dns.secret}" for the DNS provider`;
    const hint = `Create it with \`orch secret set ${dns.secret} FILE\`. The file has lego's variables, as NAME=VALUE on each line.`;
    throw new OrchError(fault("invalid", message, hint));
  }

  #newFolder(): string {
    const folder = this.#folder;
    if (folder === null) {
      const message = "The manager has no file system in memory for the files of lego";
      throw new OrchError(fault("conflict", message, "Mount a tmpfs at /dev/shm."));
    }
    makeOwnFolder(folder);
    return mkdtempSync(join(folder, "run-"));
  }
}

async function lego(
  words: readonly string[],
  more: Variables,
  signal: AbortSignal,
): Promise<Outcome> {
  const [env, limitMs] = [{ ...more, PATH: PROGRAM_PATH }, LIMIT_MINUTES * 60_000];
  const done = await runProgram("lego", words, { env, cwd: "/", signal, limitMs, isTied: true });
  if (signal.aborted)
    throw new OrchError(
      fault("unreachable", "The program lego has not ended in time", "Try again."),
    );
  if (done.end !== 127) return done;
  const hint = "Run `orch ingress enable` with --install, or install the package lego there.";
  throw new OrchError(fault("conflict", "The manager lacks the program lego", hint));
}
