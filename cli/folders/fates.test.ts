import { expect, test } from "vitest";
import { relativeMounts } from "../../compose/document/relative-mounts.ts";
import { present } from "../../lib/assert.ts";
import { loadFolder } from "../../test/fixtures/document.ts";
import { fatesOf, type Situation } from "./fates.ts";

const HOME = "/var/lib/orch-data/shop";
const LAPTOP = {};
const NODE = { isNode: true };

/** `./huge` cannot travel, `./gone` is missing, and `./file` is a file. */
function fates(volumes: string, changes: Partial<Situation>): string {
  const text = `services: {web: {image: a, volumes: [${volumes}]}}`;
  const { document } = loadFolder({ "compose.yaml": text });
  const found = fatesOf(relativeMounts(present(document, "it is YAML")), {
    job: "shop",
    folder: "/shop",
    isNode: false,
    isTakeOver: false,
    sender: "laptop",
    elsewhere: [],
    services: [],
    recorded: [],
    mirrored: [],
    lost: [],
    list: (path) =>
      /huge$|gone$/.test(path)
        ? { kind: "obstacle", reason: "no", ...(path.endsWith("gone") && { isMissing: true }) }
        : { kind: "entries", entries: [] },
    isFile: (path) => path.endsWith("file"),
    emptyKey: "empty",
    ...changes,
  });
  const words = [...found.values()].map((fate) =>
    "source" in fate ? `${fate.source}${fate.hasLeft ? " (unsent)" : ""}` : fate.kind,
  );
  return words.join(" ");
}

function marked(source: string, marks: string): string {
  return `{type: bind, source: ${source}, target: /d, read_only: true, x-orch: {${marks}}}`;
}

/** The job has the relative path `data` at `source` already. */
function having(source: string, readOnly: boolean, name = "web"): Partial<Situation> {
  const bind = { kind: "bind", source, relative: "data", target: "/d", shared: false } as const;
  return {
    services: [{ name, files: [], volumes: [{ ...bind, readOnly }] }],
    recorded: [`shop:${source}`],
  };
}

test.each([
  ["./data:/d:ro", "copy", "copy"],
  ["./gone:/d:ro", "here", "empty"],
  [
    "{type: bind, source: gone, target: /d, read_only: true, bind: {create_host_path: false}}",
    "here",
    "refused",
  ],
  ["./huge:/d:ro", "here", "refused"],
  [marked("huge", "travel: true"), "refused", "refused"],
  [marked("data", "travel: false"), "here", `${HOME}/data`],
  [marked("data", "shared: true"), "", ""],
  ["'./data:/d:ro,rslave'", "here", `${HOME}/data`],
  ["./data/:/d", "here", `${HOME}/data`],
  ["./file:/d", "here", `${HOME}/file`],
  [".:/src:ro, ./data:/data", "here here", `${HOME} ${HOME}/data`],
  [`${marked(".", "travel: true")}, ./data:/data`, "copy here", `copy ${HOME}/data`],
  ["../up:/d, ~/own:/e", "here here", `${HOME}/_parent/up ${HOME}/_home/own`],
])("in a new job, %s from a node is: %s, and from a laptop: %s", (volumes, node, laptop) => {
  expect([fates(volumes, NODE), fates(volumes, LAPTOP)]).toEqual([node, laptop]);
});

test("a path that a job reads on a node begins to travel only if the file says so", () => {
  const old = having("/root/shop/data", true);
  expect(fates("./data:/d:ro", { ...old, ...NODE })).toBe("here");
  expect(fates("./data:/d:ro", old)).toBe("/root/shop/data");
  expect(fates("./data:/d:ro", having("/root/shop/data", true, "renamed"))).toBe("/root/shop/data");
  expect(fates(marked("data", "travel: true"), old)).toBe("copy");
});

test("a missing folder never replaces the files that a job has", () => {
  const web = { name: "web", volumes: [], files: [] };
  const copied = (content: string): Partial<Situation> => ({
    services: [{ ...web, folders: [{ source: "./gone", target: "/d", content }] }],
  });
  expect(fates("./gone:/d:ro", copied("full"))).toBe("refused");
  expect(fates("./gone:/d:ro", { services: [{ ...web, files: [{ target: "/d" }] }] })).toBe(
    "refused",
  );
  expect(fates("./gone:/d:ro", copied("empty"))).toBe("empty");
});

test("a writable path travels when the user adds :ro", () => {
  expect(fates("./data:/d:ro", having(`${HOME}/data`, false))).toBe("copy");
});

test("a checkout on a node finds the data that came from a laptop, also after a removal", () => {
  const old = { ...having(`${HOME}/data`, false), ...NODE };
  expect(fates("./data:/d, ./more:/m", old)).toBe(`${HOME}/data ${HOME}/more`);
  expect(fates("./data:/d", { ...old, services: [] })).toBe(`${HOME}/data`);
});

test("a take-over leaves a read-only folder on its server, unless the file lets it travel", () => {
  const takeOver = { ...NODE, isTakeOver: true };
  expect(fates("./data:/d:ro", takeOver)).toBe("here");
  expect(fates("./huge:/d:ro", { isTakeOver: true })).toBe(`${HOME}/huge`);
  expect(fates(marked("data", "travel: true"), takeOver)).toBe("copy");
});

test("a checkout on another node sends its files to the node that has the path", () => {
  const old = { ...having("/shop/data", false), ...NODE };
  expect(fates("./data:/d", old)).toBe("here");
  expect(fates("./data:/d", { ...old, elsewhere: ["shop:/shop/data"] })).toBe("/shop/data");
});

test("a folder whose data has moved into a mirror is never sent, unless it is read-only", () => {
  const old = { ...having("/shop/data", true), mirrored: ["shop:/shop/data"] };
  for (const from of [LAPTOP, NODE, { ...NODE, elsewhere: old.mirrored }]) {
    expect(fates("./data:/d", { ...old, ...from })).toBe("/shop/data (unsent)");
    expect(fates("./data:/d:ro", { ...old, ...from })).toBe("copy");
    const missing = { list: () => ({ kind: "obstacle", reason: "no", isMissing: true }) as const };
    expect(fates("./data:/d:ro", { ...old, ...from, ...missing })).toBe("/shop/data");
  }
  const shared = { ...old, ...NODE, recorded: [...old.mirrored, "writer:/shop"] };
  expect(fates("./data:/d:ro", shared)).toBe("/shop/data (unsent)");
  const moved = { ...having("/old/data", false), mirrored: ["shop:/old/data"] };
  expect(fates("./data:/d", { ...moved, ...NODE })).toBe("/old/data (unsent)");
  expect(fates("./data:/d", moved)).toBe("/old/data");
});
