import { chmod, lstat, mkdir, readlink, rm, symlink } from "node:fs/promises";
import { createServer, type Socket } from "node:net";
import { dirname, resolve } from "node:path";
import { runProgram } from "../../../../io/programs.ts";
import { fault, messageOf, OrchError } from "../../../../lib/errors.ts";
import { answers, bindSocket, type SocketAccess } from "../../socket.ts";
import type { DockerSettings } from "../../../machine/settings/settings.ts";
import type { DockerServer, ServerParts } from "./server.ts";

/** The limit for each socket. A log collector keeps one connection for each container. */
const MAX_CONNECTIONS = 2_048;
const GROUP_LOOKUP_MS = 5_000;

/** The sockets of the Docker API. The server is loaded on first use, because it is large. */
export class DockerSockets {
  readonly #parts: ServerParts;
  readonly #clients = new Set<Socket>();
  readonly #closers: (() => Promise<void>)[] = [];
  #server: Promise<DockerServer> | null = null;

  constructor(parts: ServerParts) {
    this.#parts = parts;
  }

  /**
   * Listens in the data folder, and links the socket from its well-known path if that is free.
   * Returns the best path for clients. Throws OrchError if the folder cannot be written.
   */
  async open(dataDir: string, { link, group }: DockerSettings): Promise<string> {
    const { log } = this.#parts;
    const path = resolve(dataDir, "docker.sock");
    const gid = group === null ? null : await groupId(group);
    if (group !== null && gid === null)
      log(`Only this user can use the Docker API, because the group ${group} does not exist`);
    if (gid !== null && link === null)
      log(`The group ${group} cannot reach the Docker API in the data folder. Set --docker-link.`);
    const access = gid === null ? undefined : { mode: 0o660, gid };
    // Look before listening, because a link from the last run would lead to this process.
    const isTaken = link !== null && (await answers(link));
    await this.#listen(path, access);
    if (link === null || resolve(link) === path) return path;
    try {
      if (isTaken) throw new Error("another process uses it");
      await this.#link(link, path, access);
      return link;
    } catch (error) {
      log(`The Docker API is not at ${link}: ${messageOf(error)}`);
      return path;
    }
  }

  async #listen(path: string, access?: SocketAccess): Promise<void> {
    const listener = createServer({ allowHalfOpen: true }, (socket) => this.#accept(socket));
    listener.maxConnections = MAX_CONNECTIONS;
    listener.once("drop", () =>
      this.#parts.log(`${path} refuses connections while it has ${MAX_CONNECTIONS}`),
    );
    const remove = await bindSocket(listener, path, access);
    listener.on("error", (error) => this.#parts.log(`${path}: ${error.message}`));
    this.#closers.push(async () => {
      listener.close();
      await remove();
    });
  }

  #accept(socket: Socket): void {
    this.#clients.add(socket);
    socket.on("error", () => undefined).once("close", () => this.#clients.delete(socket));
    this.#load().then(
      (server) => server.serve(socket),
      (error: unknown) => {
        this.#parts.log(messageOf(error));
        socket.destroy();
      },
    );
  }

  async answerPeer(asked: unknown, signal: AbortSignal): Promise<readonly unknown[]> {
    return (await this.#load()).answerPeer(asked, signal);
  }

  /** Ends all connections, and removes the sockets and the link. */
  async close(): Promise<void> {
    for (const close of this.#closers.splice(0).toReversed()) await close();
    for (const socket of this.#clients) socket.destroy();
  }

  async #link(link: string, path: string, access: SocketAccess | undefined): Promise<void> {
    const isNew = (await mkdir(dirname(link), { recursive: true })) !== undefined;
    if (isNew) await chmod(dirname(link), 0o755);
    const old = await lstat(link).catch(() => null);
    if (old !== null && !old.isSymbolicLink() && !old.isSocket())
      throw new Error("another file is there");
    // A link would not help the group, because only the owner can enter the data folder.
    if (access !== undefined) return this.#listen(link, access);
    if (old !== null) await rm(link);
    await symlink(path, link);
    this.#closers.push(async () => {
      if ((await readlink(link).catch(() => null)) === path) await rm(link, { force: true });
    });
  }

  #load(): Promise<DockerServer> {
    this.#server ??= import("./server.ts").then(
      (module) => new module.DockerServer(this.#parts),
      (error: unknown) => {
        const message = `The Docker API cannot be loaded: ${messageOf(error)}`;
        throw new OrchError(fault("unreachable", message, "Restart the node."), error);
      },
    );
    return this.#server;
  }
}

async function groupId(group: string): Promise<number | null> {
  if (/^\d+$/.test(group)) return Number(group);
  const found = await runProgram("getent", ["group", "--", group], { limitMs: GROUP_LOOKUP_MS });
  return found.end === 0 ? Number(found.stdout.split(":")[2]) : null;
}
