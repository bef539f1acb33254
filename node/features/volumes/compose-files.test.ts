import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { readComposeFiles } from "./compose-files.ts";

test("a project's files are those of its labels, and those in its folder that they need", async () => {
  const root = mkdtempSync(join(tmpdir(), "orch-compose-files-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const needed = {
    "site/compose.yaml": `include: [mail/part.yaml]
secrets: { key: { file: ./secrets/key } }
services: { db: { env_file: [{ path: db.env }, ../foreign.env], volumes: ["./dump:/dump"] } }`,
    "prod.yaml": "services: { db: { ports: !reset [], extends: { file: base.yml } } }",
    "site/.env": "A=1",
    "site/mail/part.yaml": "services: { mail: { env_file: mail.env } }",
    "site/secrets/key": "key",
    "site/db.env": "B=2",
    "site/base.yml": "not: [valid",
    "site/mail/mail.env": "C=3",
  };
  for (const [path, text] of Object.entries({ ...needed, "foreign.env": "", "site/dump": "" })) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  const composeFiles = ["site/compose.yaml", "prod.yaml"].map((path) => join(root, path));
  const read = await readComposeFiles({ folder: join(root, "site"), composeFiles, envFiles: [] });
  expect(read.composeFiles).toEqual(["compose.yaml", "prod.yaml"]);
  expect(read.files.map(({ path, data }) => [path, atob(data)])).toEqual(
    Object.entries(needed).map(([path, text]) => [path.replace("site/", ""), text]),
  );
});
