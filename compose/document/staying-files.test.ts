import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { NO_FILES } from "./files.ts";
import { loadDocument } from "./load.ts";
import { ProblemList } from "./problem.ts";
import { relativeMounts } from "./relative-mounts.ts";
import { stayingFileWarnings } from "./staying-files.ts";
import type { FoundPath } from "./travelling-files.ts";

const owned = { uid: 0, gid: 0, mode: 0o644 };
const MACHINE: Readonly<Record<string, FoundPath>> = {
  "/shop/app.ini": { ...owned, kind: "file", bytes: new TextEncoder().encode("port=80") },
  "/shop/state.json": { ...owned, kind: "file", bytes: new Uint8Array() },
  "/shop/app.db": { ...owned, kind: "file", bytes: new Uint8Array([83, 0, 1]) },
  "/shop/few": { ...owned, kind: "folder", files: [{ path: "a", mode: 0o644, data: "MQ==" }] },
};

function warningsOf(mount: string, deploy = "{}"): readonly string[] {
  const text = `services: {app: {image: busybox, deploy: ${deploy}, volumes: ["${mount}"]}}`;
  const main = [{ name: "compose.yaml", path: "/shop/compose.yaml", text }];
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const source = { main, folder: "/shop", defaultName: "shop", files: NO_FILES, variables: {} };
  const root = present(loadDocument(source, reading), "the file is valid");
  const warnings = stayingFileWarnings(
    root,
    relativeMounts(root),
    (path) => MACHINE[path] ?? { kind: "other" },
  );
  return warnings.map(({ message }) => message);
}

test.each(["./app.ini:/app.ini", "./app.ini:/app.ini:z", "./few:/etc/app", "./few:/app/conf.d"])(
  "%s is explained",
  (mount) => {
    expect(warningsOf(mount)).toEqual([expect.stringMatching(/without `:ro`.*`orch restart`/)]);
  },
);

test("a global service is told about its other nodes", () => {
  expect(warningsOf("./app.ini:/app.ini", "{mode: global}")).toEqual([
    expect.stringContaining("tasks of app on other nodes do not start"),
  ]);
});

test.each([
  "./app.ini:/app.ini:ro",
  "./app.ini:/app.ini:rw",
  "/shop/app.ini:/app.ini",
  "./state.json:/state.json",
  "./app.db:/app.db",
  "./few:/data",
  "./new:/etc/app",
])("%s needs no warning", (mount) => {
  expect(warningsOf(mount)).toEqual([]);
});
