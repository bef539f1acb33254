import { expect, test } from "vitest";
import { parseText } from "../../../test/fixtures/compose.ts";
import { submissionOf } from "../../../node/api/submit/submission.ts";

const ON = "x-orch: {data: {mirror: true}}";
const PATH = "{type: bind, source: /srv/db, target: /p";

function file(db: string, volume = "", rest = ""): string {
  return `services:\n  db: {${db}}\nvolumes: {w: {}, v: {${volume}}}\n${rest}`;
}

function settingsOf(compose: string) {
  return submissionOf("j", { compose }).spec.services[0]?.protection;
}

function messagesOf(text: string): readonly string[] {
  const outcome = parseText(text);
  const all = outcome.kind === "invalid" ? outcome.problems : outcome.warnings;
  return all.map(
    ({ message }) => `${outcome.kind === "invalid" ? "error" : "warning"}: ${message}`,
  );
}

test("the key comes from the job, the service or the volume, and the nearest one counts", () => {
  const db = "image: db, volumes: [v:/v]";
  expect(settingsOf(file(db, "", ON))).toEqual([{ target: null, mirror: true }]);
  expect(settingsOf(file(`${db}, ${ON}`))).toEqual([{ target: null, mirror: true }]);
  expect(settingsOf(file(db, "x-orch: {mirror: false}", ON))).toEqual([
    { target: null, mirror: true },
    { target: "/v", mirror: false },
  ]);
});

test.each(["2", "always", "[true]", "{node: b}"])("mirror: %s is refused", (value) => {
  expect(messagesOf(file("image: db, volumes: [v:/v]", `x-orch: {mirror: ${value}}`))).toEqual([
    expect.stringMatching(/^error: .*true or false/),
  ]);
});

test.each([
  [
    "a replica set",
    file(
      "image: db, volumes: [v:/v], deploy: {replicas: 3}, x-orch: {active: leads}",
      "x-orch: {mirror: true}",
    ),
    /cannot mirror the volume "v", because each replica of db has its own/,
  ],
  [
    "a volume that would stay behind",
    file("image: db, volumes: [v:/v, w:/w]", "x-orch: {mirror: true}"),
    /db could not follow the mirror .* the volume "w" would stay behind/,
  ],
  [
    "an absolute path that would stay behind",
    file(`image: db, volumes: [v:/v, ${PATH}}]`, "", ON),
    /the path "\/srv\/db" would stay behind/,
  ],
  [
    "a global service",
    file("image: db, volumes: [v:/v], deploy: {mode: global}", "x-orch: {mirror: true}"),
    /cannot mirror the volume "v", because db is a global service/,
  ],
  [
    "a volume with another driver",
    file("image: db, volumes: [v:/v]", "driver: other, x-orch: {mirror: true}"),
    /cannot mirror the volume "v", because /,
  ],
  [
    "a process",
    file(`command: db, volumes: [${PATH}, x-orch: {mirror: true}}]`),
    /a process cannot have volumes/,
  ],
])("%s is refused by name", (_, text, message) => {
  const errors = messagesOf(text).filter((each) => each.startsWith("error"));
  expect(errors).toEqual([expect.stringMatching(message)]);
});

test("an absolute path is mirrored only by its own key, and a warning says so", () => {
  expect(messagesOf(file(`image: db, volumes: [${PATH}}]`, "", ON))).toContainEqual(
    expect.stringMatching(/^warning: x-orch.data does not mirror the path "\/srv\/db"/),
  );
  for (const keys of ["mirror: true", "shared: true"]) {
    const text = file(`image: db, volumes: [v:/v, ${PATH}, x-orch: {${keys}}}]`, "", ON);
    expect(messagesOf(text).filter((each) => /^error|mirror/.test(each))).toEqual([]);
  }
});

test("the key is refused below feature level 5", () => {
  const compose = file("image: db, volumes: [v:/v]", "", ON);
  expect(() => submissionOf("j", { compose }, { featureLevel: 4 })).toThrow(
    /mirror needs feature level 5/,
  );
});
