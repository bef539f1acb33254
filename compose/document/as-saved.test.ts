import { describe, expect, test } from "vitest";
import { parseText, problemsOf, warningsOf, webFile, webOf } from "../../test/fixtures/compose.ts";
import { type Folder, loadedWeb, loadFolder } from "../../test/fixtures/document.ts";

const BASE = "services:\n  web:\n    image: café\n    command: |\n      a\n      b\n";

function utf16(text: string): Buffer {
  return Buffer.from(`\uFEFF${text}`, "utf16le");
}

function web(keys: string): string {
  return `services: {web: {${keys}}}`;
}

describe.each<[string, (text: string) => string | Uint8Array]>([
  ["UTF-16", utf16],
  ["big-endian UTF-16", (text) => utf16(text).swap16()],
  ["UTF-16 with CRLF", (text) => utf16(text.replaceAll("\n", "\r\n"))],
  ["UTF-8 with a byte order mark", (text) => `\uFEFF${text}`],
  ["CR line ends", (text) => text.replaceAll("\n", "\r")],
])("a file in %s", (_name, saved) => {
  test.each(["include: [b.yaml]", web("extends: {file: b.yaml, service: web}")])(
    "is read for %s",
    (text) => {
      const folder = { "compose.yaml": text, "b.yaml": saved(BASE) };
      expect(loadedWeb(folder)).toEqual({ image: "café", command: "a\nb\n" });
      expect(loadFolder(folder).warnings).toEqual([]);
    },
  );

  test("is read as env_file, label_file and .env", () => {
    const settings = saved("# note\nA=ü\nB=2\n");
    const folder = {
      "compose.yaml": "include: [sub/c.yaml]",
      "sub/c.yaml": web("image: '${A}', env_file: {path: e, format: raw}, label_file: e"),
      "sub/.env": settings,
      "sub/e": settings,
    };
    const values = { A: "ü", B: "2" };
    expect(loadedWeb(folder)).toEqual({ image: "ü", environment: values, labels: values });
  });
});

test.each([
  ["|\n      tr -d '\r'", "tr -d '\r'\n"],
  ["sed s/\r//", "sed s/\r//"],
  ["a\r", "a"],
])("a carriage return in %j ends a line only if that gives valid YAML", (written, command) => {
  const text = `services:\n  web:\n    command: ${written}${written.endsWith("\r") ? "" : "\n"}`;
  expect(loadedWeb({ "compose.yaml": text })).toEqual({ command });
});

function withFile(main: string, text: string): Folder {
  return { "compose.yaml": main, e: Buffer.from(text, "latin1") };
}

describe("Windows-1252", () => {
  const [env, yaml] = [web("env_file: e"), "include: [e]"];

  test.each([
    [env, "# Größe\r\nA=1 # ü\r\nB='2' # ü"],
    [web("env_file: {path: e, format: raw}"), "# Größe\nA=1\nB=2"],
    [yaml, `# Größe\n${web("environment: {A: '1', B: '2'}")} # ü`],
  ])("in a comment changes nothing for %s", (main, text) => {
    expect(loadedWeb(withFile(main, text))).toEqual({ environment: { A: "1", B: "2" } });
    expect(loadFolder(withFile(main, text)).warnings).toEqual([]);
  });

  test.each([
    [env, "A=1\nB=hiddenü\n", 2],
    [env, "A=1\rB='hidden\r# ü'", 3],
    [env, "A=1\nGröße=hidden", 2],
    [web("label_file: e"), 'A="hiddenü"', 1],
    [web("env_file: {path: e, format: raw}"), "\nA=hidden # ü", 2],
    [yaml, BASE, 3],
    [yaml, "x-a: |\n  hidden\n  # ü\n", 3],
    [yaml, "x-a:\n  größe: hidden", 2],
  ])("is refused for %s in %j with its line, and without the value", (main, text, line) => {
    expect(loadFolder(withFile(main, text)).problems).toEqual([
      expect.stringMatching(`^e:${line}:(?!.*hidden).* has bytes that are not text in UTF-8$`),
    ]);
  });
});

describe("an invisible character", () => {
  test.each([
    ["image:\u00A0a\ninit: true", "no-break space U+00A0"],
    ["image:\u00A0a", "no-break space U+00A0"],
    ["image: a\n\u00A0\u00A0init: true", "no-break space U+00A0"],
    ["image: a\nports:\n-\u202F80", "U+202F"],
    ["image: a\u200B", "U+200B"],
  ])("in %j is named", (body, name) => {
    expect(problemsOf(webFile(body))[0]).toContain(name);
  });

  test("gives a warning at the edge of a value, and none in a word, quotes or a comment", () => {
    expect(warningsOf(webFile("image: a\nenvironment: {A: b\u00A0}"))).toEqual([
      expect.stringMatching(/^4:23 .*no-break space/),
    ]);
    const meant = 'image: a # \u00A0\nenvironment: {A: 1\u00A0km, B: "\u00A0"}';
    expect(warningsOf(webFile(meant))).toEqual([]);
  });
});

describe("an unknown option of a mount", () => {
  test.each([
    ["roZ", "ro,Z"],
    ["RO", "ro"],
    ["readonly", "ro"],
    ["ro.z", "ro,z"],
    ["cahced", "cached"],
  ])("%s is ignored, and the warning suggests %s", (option, meant) => {
    const body = `image: a\nvolumes: ["/a:/b:${option}"]`;
    expect(webOf(body).volumes).toMatchObject([{ source: "/a", readOnly: false }]);
    expect(parseText(webFile(body))).toMatchObject({
      warnings: [{ message: expect.stringContaining("writable"), hint: `Did you mean ${meant}?` }],
    });
  });

  test("leaves the other options in force, also with a relative path", () => {
    const folder = { "compose.yaml": web("volumes: ['./a:/b:ro,x,']") };
    expect(loadedWeb(folder)).toMatchObject({ volumes: [{ read_only: true }] });
    expect(loadFolder(folder).warnings).toEqual([expect.stringMatching(/"x" .* ignored$/)]);
  });
});

describe("a path of Windows", () => {
  const long = web("volumes: [{type: bind, source: 'D:\\shop', target: /b}]");

  test.each([
    long,
    web("volumes: ['D:\\shop:/b']"),
    web("volumes: ['d:/shop:/b:ro']"),
    web("volumes: ['\\\\nas\\shop:/b']"),
    "volumes: {v: {driver_opts: {o: bind, device: 'C:/shop'}}}",
  ])("is refused by name in %s", (text) => {
    const named = expect.stringContaining("is a path of Windows");
    expect(loadFolder({ "compose.yaml": text }).problems).toEqual([named]);
    expect(problemsOf(text)).toContainEqual(named);
  });

  test("only gives a warning if an earlier run has used it, or if it is relative", () => {
    const relative = { "compose.yaml": web("volumes: ['.\\shop:/b']") };
    for (const folder of [{ "compose.yaml": long, "D:\\shop": "" }, relative])
      expect(loadFolder(folder)).toMatchObject({ problems: [], warnings: [expect.any(String)] });
  });

  test("does not count if a later file replaces it, and a volume may have one letter", () => {
    const folder = { "compose.yaml": long, "linux.yaml": web("volumes: ['c:/b:ro']") };
    const loaded = loadFolder(folder, {}, Object.keys(folder));
    expect(loaded).toMatchObject({ problems: [], warnings: [] });
  });
});

test("case matters only in the name of a label, in constraints and preferences", () => {
  const constraints = "[Node.Labels.Rack == a, NODE.HOSTNAME != b, node.Role == manager]";
  const placement = `{constraints: ${constraints}, preferences: [spread: node.LABELS.Zone]}`;
  const service = webOf(`image: a\ndeploy: {placement: ${placement}}`);
  expect(service.constraints.map(({ attribute }) => attribute)).toEqual([
    "node.labels.Rack",
    "node.name",
    "node.role",
  ]);
  expect(JSON.stringify(service.spread)).toContain("node.labels.Zone");
});
