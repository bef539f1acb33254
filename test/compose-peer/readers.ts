import { spawnSync } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { readComposeFiles } from "../../cli/submit/project-files.ts";
import { valueAt, withEntries, type Tree } from "../../compose/document/tree.ts";
import { OrchError } from "../../lib/errors.ts";

/** How a folder with Compose files is read. */
export interface ReadOptions {
  readonly folder: string;
  /** The files for `-f`; empty if the readers have to find them. */
  readonly named: readonly string[];
  readonly profiles: readonly string[];
  /** The variables of the shell. */
  readonly shell: Readonly<Record<string, string>>;
}

export type Result =
  | { readonly kind: "read"; readonly project: unknown }
  | { readonly kind: "refused"; readonly reason: string };

const PLUGIN = "docker/cli-plugins/docker-compose";
const PLACES = [
  process.env["COMPOSE_PEER"] ?? "",
  ...["/usr/libexec", "/usr/lib", "/usr/local/lib"].map((folder) => join(folder, PLUGIN)),
  ...(process.env["PATH"] ?? "").split(":").map((folder) => join(folder, "docker-compose")),
];

/** Returns the path of Docker Compose, or null if this machine does not have it. */
export function findPeer(): string | null {
  return PLACES.find((path) => path !== "" && existsSync(path)) ?? null;
}

const own = { ...process.env };

/** Reads folders with orch and with Docker Compose, and gives both results the same notation. */
export class Readers {
  readonly #peer: string;
  /** A folder for files of the comparison, which is also the home folder for both readers. */
  readonly #home: string;

  constructor(peer: string, home: string) {
    this.#peer = peer;
    this.#home = home;
  }

  readWithPeer(options: ReadOptions, words: readonly string[] = []): Result {
    const { folder, named, profiles, shell } = options;
    const env = { HOME: this.#home, PATH: own["PATH"], ...shell };
    const files = named.flatMap((name) => ["-f", name]);
    const active = profiles.flatMap((name) => ["--profile", name]);
    const args = [...words, ...files, ...active, "config", "--format", "json"];
    const done = spawnSync(this.#peer, args, { cwd: folder, env, encoding: "utf8" });
    if (done.status !== 0) return { kind: "refused", reason: done.stderr.trim() };
    return { kind: "read", project: comparable(JSON.parse(done.stdout)) };
  }

  /** Passes orch's document through Docker Compose, so that both results have the same notation. */
  async readWithOrch(options: ReadOptions): Promise<Result> {
    const { folder, named, profiles, shell } = options;
    process.chdir(folder);
    for (const name of Object.keys(process.env)) delete process.env[name];
    Object.assign(process.env, { HOME: this.#home, ...shell });
    try {
      const choice = { files: named, name: "shop", profiles, envFiles: [] };
      const { document } = await readComposeFiles(choice);
      const file = join(this.#home, "document.json");
      writeFileSync(file, JSON.stringify(composeFile(document)));
      return this.readWithPeer({ ...options, named: [file], shell: {} }, ["-p", "shop"]);
    } catch (error) {
      if (error instanceof OrchError) return { kind: "refused", reason: error.message };
      throw error;
    } finally {
      Object.assign(process.env, own);
      process.chdir(this.#home);
    }
  }
}

/**
 * Removes the intended differences: orch reads configs and secrets at once, discards profiles and
 * `x-` sections after loading, removes duplicate ports, and drops dependencies on services that do
 * not run.
 */
function comparable(project: unknown): unknown {
  const entries = Object.entries(isObject(project) ? project : {}).filter(
    ([section]) => !section.startsWith("x-"),
  );
  const sections = entries.map(([section, value]) => {
    const parts = Object.entries(isObject(value) ? value : {});
    if (section === "configs" || section === "secrets")
      return [section, parts.map(([name]) => name)];
    if (section !== "services") return [section, value];
    return [
      section,
      Object.fromEntries(parts.map(([name, service]) => [name, comparableService(service)])),
    ];
  });
  return Object.fromEntries(sections);
}

function comparableService(service: unknown): unknown {
  const { profiles: _profiles, ports, ...rest } = isObject(service) ? service : {};
  const needed = Object.entries(isObject(rest["depends_on"]) ? rest["depends_on"] : {}).filter(
    ([, needs]) => !isObject(needs) || needs["required"] !== false,
  );
  const texts = new Set(Array.isArray(ports) ? ports.map((port) => JSON.stringify(port)) : []);
  return { ...rest, depends_on: Object.fromEntries(needed), ports: [...texts] };
}

/**
 * Returns the document as a Compose file. Docker Compose does not support secrets with `content`.
 */
function composeFile(document: Tree): unknown {
  const file = withEntries(document, (section, value) => (section === "secrets" ? null : value));
  const secrets = valueAt(document, "secrets");
  const names = secrets?.kind === "map" ? [...secrets.entries.keys()] : [];
  const files = Object.fromEntries(names.map((name) => [name, { file: "/secret" }]));
  return Object.assign({ secrets: files }, plain(file));
}

function plain(tree: Tree): unknown {
  if (tree.kind === "list") return tree.items.map(plain);
  if (tree.kind === "map")
    return Object.fromEntries([...tree.entries].map(([key, { value }]) => [key, plain(value)]));
  return typeof tree.value === "string" ? tree.value.replaceAll("$", "$$$$") : tree.value;
}

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
