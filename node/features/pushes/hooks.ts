import { createHmac, timingSafeEqual } from "node:crypto";
import { existsSync, rmSync } from "node:fs";
import { createServer, type IncomingMessage, type Server } from "node:http";
import { messageOf, OrchError } from "../../../lib/errors.ts";
import { HOOK_PATH, jobSecretName, NAME } from "../../../state/names.ts";
import { parseJson } from "../../../lib/json.ts";
import { sealedViewsSchema } from "../../../contract/jobs/job-secrets.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Vault } from "../secrets/vault.ts";
import { credentialsSchema } from "../git/remote.ts";

/*
 * A webhook says nothing but "poll now". So a repeated one deploys nothing new, and its signature
 * only keeps strangers from making the cluster poll.
 */

/** That of GitHub. */
const MAX_BODY_BYTES = 25 << 20;
const MAX_CONNECTIONS = 16;
const REQUEST_MS = 10_000;

export interface HookParts {
  readonly loop: Pick<LocalNode, "request">;
  readonly vault: Pick<Vault, "unseal">;
  readonly poll: (job: string) => Promise<void>;
  readonly log: (line: string) => void;
}

/** Takes the webhooks that this node's HAProxy passes on. */
export class HookServer {
  readonly #parts: HookParts;
  #server: Server | null = null;

  constructor(parts: HookParts) {
    this.#parts = parts;
  }

  /** Call this again and again, because a new HAProxy may get a new folder. Null ends it. */
  follow(socket: string | null): void {
    if (socket !== null && this.#server !== null && existsSync(socket)) return;
    this.#server?.close();
    this.#server = null;
    if (socket === null) return;
    rmSync(socket, { force: true });
    const server = createServer({ requestTimeout: REQUEST_MS }, (request, response) => {
      void answerHook(request, this.#parts)
        .catch((): Answer => [503, "The cluster cannot take this now, and polls later."])
        .then(([status, text]) => response.writeHead(status, HEADERS).end(`${text}\n`));
    });
    server.maxConnections = MAX_CONNECTIONS;
    server.on("error", (error) => this.#parts.log(`Cannot take webhooks: ${messageOf(error)}`));
    // HAProxy runs as another user. Its folder keeps all others away.
    this.#server = server.listen({ path: socket, readableAll: true, writableAll: true }).unref();
  }
}

const HEADERS = { "content-type": "text/plain", connection: "close" };
type Answer = readonly [status: number, text: string];

/** A job without a repository gets the same answer as a wrong signature. */
async function answerHook(request: IncomingMessage, parts: HookParts): Promise<Answer> {
  const job = request.url?.split(HOOK_PATH)[1] ?? "";
  if (request.method !== "POST") return [405, "A webhook is a POST."];
  const secret = NAME.test(job) ? await secretOf(job, parts) : null;
  const signature = createHmac("sha256", secret ?? "");
  let bytes = 0;
  for await (const chunk of request) {
    if ((bytes += chunk.length) > MAX_BODY_BYTES) return [413, "The body is too large."];
    signature.update(chunk);
  }
  const { "x-hub-signature-256": signed, "x-gitlab-token": token } = request.headers;
  const isValid =
    secret !== null &&
    (isSame(signed, `sha256=${signature.digest("hex")}`) || isSame(token, secret));
  if (!isValid) return [403, "The signature does not fit a repository of this job."];
  await parts.poll(job);
  return [202, "The cluster polls the repository now."];
}

/** Null if the job follows no repository. */
async function secretOf(job: string, { loop, vault }: HookParts): Promise<string | null> {
  const query = { kind: "job-secrets", job } as const;
  const response = await loop.request({ kind: "read", query, stale: false }, REQUEST_MS);
  if (response.kind === "refused") throw new OrchError(response.fault);
  const name = jobSecretName("git", job);
  const sealed = sealedViewsSchema.parse(response.body).own.find((each) => each.name === name);
  if (sealed === undefined) return null;
  const content = Buffer.from(await vault.unseal(name, sealed.data)).toString();
  return credentialsSchema.parse(parseJson(content)).hookSecret;
}

function isSame(given: string | readonly string[] | undefined, expected: string): boolean {
  const [a, b] = [Buffer.from(String(given)), Buffer.from(expected)];
  return a.length === b.length && timingSafeEqual(a, b);
}
