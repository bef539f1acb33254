import * as fc from "fast-check";
import type { ReadOptions } from "./readers.ts";

/** Compose files, and how to read them. */
export interface Project extends Omit<ReadOptions, "folder"> {
  /** The content of each file by its path in the folder. */
  readonly files: Readonly<Record<string, string>>;
}

/** YAML as data, so that fast-check can shrink it. A `Plain` is written without quotes. */
type Yaml = string | number | boolean | null | Plain | readonly Yaml[] | { [key: string]: Yaml };
class Plain {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
}

function write(value: Yaml): string {
  if (value instanceof Plain) return value.text;
  if (value === null || typeof value !== "object") return JSON.stringify(value);
  if (Array.isArray(value)) return `[${value.map((item: Yaml) => write(item)).join(", ")}]`;
  const entries = Object.entries(value).map(([key, inner]) => `${keyText(key)}: ${write(inner)}`);
  return `{${entries.join(", ")}}`;
}

function keyText(key: string): string {
  return /^[\w./-]+$|^<<$|^!!merge <<$/.test(key) ? key : JSON.stringify(key);
}

const one = fc.constantFrom;
const names = one("A", "B", "C", "HOME_DIR", "x.y");
const texts = one(
  "a",
  "",
  "b c",
  "1",
  "$A",
  "${A}",
  "${B:-b}",
  "${B-b}",
  "${C:+c}",
  "$$A",
  "a$",
  "$(x)",
  "${B:-${A}}",
  "x=y",
  "a # b",
  "é",
  "true",
  "null",
  "a\nb",
  "${C:-}",
  "$1",
  "{{.Task.Slot}}",
);
const plains = one(
  "1",
  "022",
  "1_000",
  "0b11",
  "0x1F",
  "1.10",
  "1e3",
  "812345678901234567",
  "0o17",
  "-5",
  "yes",
  "on",
  "True",
  "~",
  "null",
  "word",
  "12:30",
  "1.5e10",
  ".5",
  "+7",
  "089",
  "1234567.5",
).map((text) => new Plain(text));
const value = fc.oneof({ weight: 3, arbitrary: texts }, { weight: 2, arbitrary: plains });

/** A map, or a list of `KEY=value`. */
const settings: fc.Arbitrary<Yaml> = fc.oneof(
  fc.dictionary(names, value, { maxKeys: 3 }),
  fc.array(
    fc.oneof(
      fc.tuple(names, texts).map((pair) => pair.join("=")),
      names,
    ),
    { maxLength: 4 },
  ),
);

function items(...choices: readonly Yaml[]): fc.Arbitrary<Yaml> {
  return fc.uniqueArray(one(...choices), { maxLength: 3, selector: write });
}

const paths = ["./a", "a/b", "../c", "~/d", "/e", "."];
const mounts = items(
  ...paths.flatMap((path) => (path === "a/b" ? [] : [`${path}:/one`, `${path}:/two:ro`])),
  "data:/one",
  "data:/three:ro",
  "/four",
  "./a:/five:z",
  "./a:/one:rslave",
  ...paths.map((source) => ({ type: "bind", source, target: "/one" })),
  { type: "tmpfs", target: "/two" },
  { type: "volume", source: "data", target: "/one", read_only: true },
);
const ports = items(
  "80",
  "8080:80",
  "127.0.0.1:8080:80",
  "8080:80/udp",
  "3000-3002:3000-3002",
  "3001:3001",
  new Plain("80"),
  new Plain("8080:80"),
  "53:53/udp",
  "9000-9010:90",
  "[::1]:80:80",
  { target: 80, published: 8080 },
  { target: 80, published: "8080", protocol: "udp", mode: "host" },
  { target: 80, host_ip: "127.0.0.1", published: "8080" },
);
const dependencies = fc.oneof(
  items("db"),
  one<Yaml[]>(
    { db: { condition: "service_healthy" } },
    { db: { condition: "service_started", restart: true } },
    { cache: { condition: "service_healthy", required: false } },
  ),
);

const serviceKeys = {
  environment: settings,
  labels: settings,
  annotations: settings,
  sysctls: fc.dictionary(one("a.b", "c.d"), one("1", "2"), { maxKeys: 2 }),
  env_file: one<Yaml[]>("one.env", ["one.env", "two.env"], [{ path: "no.env", required: false }]),
  ports,
  volumes: mounts,
  depends_on: dependencies,
  command: fc.oneof(texts, items("a", "$A", "b")),
  entrypoint: one<Yaml[]>("a b", ["a", "b c"]),
  networks: one<Yaml[]>(
    ["front"],
    ["front", "back"],
    { front: { aliases: ["a"] } },
    { back: null },
  ),
  dns: one<Yaml[]>("1.1.1.1", ["1.1.1.1", "2.2.2.2"]),
  dns_search: one<Yaml[]>("a.b", ["c.d", "a.b"]),
  tmpfs: one<Yaml[]>("/a", ["/a", "/b:size=1m"]),
  extra_hosts: one<Yaml[]>(["a:1.1.1.1"], ["a=2.2.2.2", "b:1.1.1.1"], { a: "1.1.1.1" }),
  cap_add: items("A", "B"),
  expose: items("80", "90", new Plain("80")),
  devices: items("/dev/a:/dev/b", "/dev/c:/dev/b:r", "/dev/a"),
  configs: items("conf", { source: "conf", target: "/conf" }, { source: "conf", mode: 292 }),
  secrets: items("key", { source: "key", target: "/x" }, { source: "key", uid: "1" }),
  healthcheck: one<Yaml[]>({ test: "a" }, { test: ["CMD", "b"], retries: 2 }, { interval: "5s" }),
  logging: one<Yaml[]>(
    { driver: "local" },
    { driver: "json-file", options: { a: "1" } },
    { options: { b: "2" } },
  ),
  ulimits: one<Yaml[]>({ nofile: 5 }, { nofile: { soft: 1, hard: 2 } }, { nproc: 3 }),
  deploy: one<Yaml[]>(
    { replicas: 2 },
    { replicas: "${N:-3}", labels: { a: "1" } },
    { labels: ["a=2", "b"], resources: { limits: { cpus: "0.5" } } },
    { placement: { constraints: ["node.labels.a==b"] } },
  ),
  hostname: one("a", "$A$C"),
  privileged: one<Yaml[]>(true, "${T:-true}"),
  stop_grace_period: one("5s"),
  working_dir: one("/w"),
  "x-note": one<Yaml[]>("a", { b: "c" }),
} satisfies Readonly<Record<string, fc.Arbitrary<Yaml>>>;

/**
 * A service with up to five keys. With all keys, most pairs of files would differ in everything.
 */
const service: fc.Arbitrary<{ [key: string]: Yaml }> = fc
  .uniqueArray(one(...Object.entries(serviceKeys)), { maxLength: 5, selector: ([key]) => key })
  .chain((chosen) => {
    const keys: Record<string, fc.Arbitrary<Yaml>> = Object.fromEntries(chosen);
    return fc.record<Record<string, Yaml>>(keys);
  });

const marks = one("!reset null", "!override {A: '1'}", "!override ['A=2']", "!reset []").map(
  (text) => new Plain(text),
);
const changes = fc
  .tuple(service, fc.option(fc.tuple(one("environment", "labels"), marks), { freq: 4 }))
  .map(([keys, marked]) => (marked === null ? keys : { ...keys, [marked[0]]: marked[1] }));

const extending = one<(Yaml | undefined)[]>(
  undefined,
  undefined,
  "db",
  { service: "db" },
  { service: "base", file: "common/base.yaml" },
  { service: "top", file: "common/base.yaml" },
);

const SHARED: { readonly [key: string]: Yaml } = {
  networks: { front: null, back: { driver: "bridge" } },
  volumes: { data: null },
  configs: { conf: { content: "$A $$B" } },
  secrets: { key: { file: "./key" } },
};

function file(services: { [key: string]: Yaml }, top: { [key: string]: Yaml } = {}): string {
  return write({ ...top, services });
}

const envLines = fc
  .array(
    one(
      "A=1",
      "B=$A",
      'C="x\\ny $A" # c',
      "C='$A'",
      "export B=b",
      "A",
      "B: c",
      "# note",
      "",
      "A=a b # c",
      "A=a#b",
      "B=${C:-d}",
      'A="two\nlines"',
      "C=$$A",
      "B=",
      "A = 1 ",
      "N=4",
    ),
    { maxLength: 5 },
  )
  .map((lines) => `${lines.join("\n")}\n`);

/** Random projects: several files, inclusion, extension, env files, and many notations. */
export const projects: fc.Arbitrary<Project> = fc
  .record({
    web: service,
    shared: fc.option(service, { freq: 2 }),
    db: service,
    override: fc.option(changes, { freq: 3 }),
    last: fc.option(changes, { freq: 2 }),
    extended: extending,
    base: service,
    top: service,
    included: fc.option(service, { freq: 2 }),
    isFound: fc.boolean(),
    dotenv: envLines,
    one: envLines,
    two: envLines,
    includedEnv: envLines,
    profile: one<(string | null)[]>(null, null, "debug"),
    active: fc.subarray(["debug", "other"]),
    shell: fc.dictionary(one("A", "B", "C"), one("", "s", "$A"), { maxKeys: 2 }),
  })
  .map((parts) => {
    const { web, db, override, extended, shared, included } = parts;
    const fragment = shared === null ? {} : { "<<": new Plain("*shared") };
    const services = {
      web: {
        ...fragment,
        image: "web",
        ...web,
        ...(extended === undefined ? {} : { extends: extended }),
      },
      db: { image: "db", ...withoutDependencies(db) },
      cache: { image: "cache", ...(parts.profile === null ? {} : { profiles: [parts.profile] }) },
    };
    const top = {
      ...(shared === null ? {} : { "x-shared": new Plain(`&shared ${write(shared)}`) }),
      ...SHARED,
      ...(included === null ? {} : { include: ["part/compose.yaml"] }),
    };
    const files: Record<string, string> = {
      "compose.yaml": file(services, top),
      "common/base.yaml": file({
        base: { ...withoutDependencies(parts.base) },
        top: { extends: "base", ...withoutDependencies(parts.top) },
      }),
      ".env": parts.dotenv,
      "one.env": parts.one,
      "two.env": parts.two,
      "common/one.env": parts.two,
      "common/two.env": parts.one,
      "part/one.env": parts.two,
      "part/two.env": parts.one,
      "part/.env": parts.includedEnv,
      key: "secret",
    };
    if (override !== null) files["compose.override.yaml"] = file({ web: override });
    if (included !== null)
      files["part/compose.yaml"] = file({
        part: { image: "part", ...withoutNames(withoutDependencies(included)) },
      });
    if (parts.last !== null) files["last/more.yaml"] = file({ web: parts.last });
    const named = ["compose.yaml", "compose.override.yaml", "last/more.yaml"].filter((name) =>
      Object.hasOwn(files, name),
    );
    return {
      files,
      named: parts.isFound ? [] : named,
      profiles: parts.active,
      shell: parts.shell,
    };
  });

/**
 * Leaves out variables without a value. orch always looks them up in the `.env` of an included
 * project, but Docker Compose does so only if they are written as a list.
 */
function withoutNames(keys: { [key: string]: Yaml }): { [key: string]: Yaml } {
  const { environment } = keys;
  if (typeof environment !== "object" || environment === null || Array.isArray(environment))
    return keys;
  const set = Object.entries(environment).filter(
    ([, text]) => !(text instanceof Plain) || !["~", "null"].includes(text.text),
  );
  return { ...keys, environment: Object.fromEntries(set) };
}

function withoutDependencies(keys: { [key: string]: Yaml }): { [key: string]: Yaml } {
  const { depends_on: _needs, ...rest } = keys;
  return rest;
}
