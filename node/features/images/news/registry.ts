import { z } from "zod";
import { messageOf } from "../../../../lib/errors.ts";
import { DOCKER_HUB, type ImageName } from "../../../../state/services/image.ts";
import type { Credentials } from "../../../../runtime/docker/images/credentials.ts";

/*
 * Asks a registry about one repository. The engine cannot list tags, and it asks for a digest with
 * a GET, which Docker Hub counts as a pull. A HEAD does not count.
 */

const MANIFESTS = [
  "application/vnd.oci.image.index.v1+json",
  "application/vnd.docker.distribution.manifest.list.v2+json",
  "application/vnd.oci.image.manifest.v1+json",
  "application/vnd.docker.distribution.manifest.v2+json",
].join(", ");
const REQUEST_MS = 10_000;
const MAX_PAGES = 50;
const LOOPBACK = /^(?:localhost|127\.[\d.]+|\[::1\])(?::\d+)?$/;

const tagsSchema = z.object({ tags: z.array(z.string()).nullish() });
const tokenSchema = z.object({ token: z.string().optional(), access_token: z.string().optional() });

export class RateLimited extends Error {}

export class RegistryClient {
  readonly #base: string;
  readonly #basic: string | null;
  #authorization: string | null = null;

  constructor({ host, repository }: ImageName, credentials: Credentials) {
    // Like Docker, this trusts a registry on loopback without TLS.
    const origin = `${LOOPBACK.test(host) ? "http" : "https"}://${host === DOCKER_HUB ? "registry-1.docker.io" : host}`;
    this.#base = `${origin}/v2${repository.slice(host.length)}/`;
    const { username, password } = credentials.kind === "found" ? credentials.auth : {};
    this.#basic = username
      ? `Basic ${Buffer.from(`${username}:${password}`).toString("base64")}`
      : null;
  }

  async digestOf(tag: string): Promise<string | null> {
    const { headers } = await this.#ask("HEAD", new URL(`manifests/${tag}`, this.#base));
    return headers.get("docker-content-digest");
  }

  async tags(): Promise<readonly string[]> {
    const tags: string[] = [];
    let url = new URL("tags/list?n=1000", this.#base);
    for (let page = 0; page < MAX_PAGES; page++) {
      const response = await this.#ask("GET", url);
      tags.push(...(tagsSchema.parse(await response.json()).tags ?? []));
      const next = /<([^>]+)>; *rel="?next/.exec(response.headers.get("link") ?? "")?.[1];
      if (next === undefined) return tags;
      url = new URL(new URL(next, url).search, url);
    }
    throw new Error(`it has more than ${tags.length} tags`);
  }

  async #ask(method: "GET" | "HEAD", url: URL): Promise<Response> {
    const accept = method === "HEAD" ? MANIFESTS : "application/json";
    let response = await request(url, method, this.#authorization, accept);
    if (response.status === 401 && this.#authorization === null) {
      this.#authorization = await this.#authorize(response.headers.get("www-authenticate") ?? "");
      response = await request(url, method, this.#authorization, accept);
    }
    return accepted(response);
  }

  async #authorize(challenge: string): Promise<string | null> {
    const { realm, ...query } = Object.fromEntries(
      challenge.matchAll(/(realm|service|scope)="([^"]*)"/g).map(([, key, value]) => [key, value]),
    );
    if (!/^bearer /i.test(challenge) || realm === undefined) return this.#basic;
    const url = new URL(realm);
    if (url.protocol !== "https:" && !this.#base.startsWith("http:"))
      throw new Error("the registry asks for a login without TLS");
    for (const [key, value] of Object.entries(query)) url.searchParams.set(key, String(value));
    const answer = accepted(await request(url, "GET", this.#basic, "application/json"));
    const { token, access_token: other } = tokenSchema.parse(await answer.json());
    return `Bearer ${token ?? other}`;
  }
}

function request(
  url: URL,
  method: string,
  authorization: string | null,
  accept: string,
): Promise<Response> {
  const headers = { accept, ...(authorization !== null && { authorization }) };
  const signal = AbortSignal.timeout(REQUEST_MS);
  return fetch(url, { method, headers, signal }).catch((error: unknown) => {
    const cause = error instanceof Error ? (error.cause ?? error) : error;
    throw new Error(`${url.host} does not answer: ${messageOf(cause)}`, { cause });
  });
}

function accepted(response: Response): Response {
  if (response.ok) return response;
  void response.body?.cancel();
  if (response.status === 429) throw new RateLimited("the registry has limited the requests");
  throw new Error(`the registry has answered with the status ${response.status}`);
}
