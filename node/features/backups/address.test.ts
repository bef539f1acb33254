import { expect, test } from "vitest";
import { newerPart } from "../../../state/schemas/levels.ts";
import { backupTargetSchema } from "../../../state/schemas/services/protection.ts";
import { normalRepository } from "./address.ts";

test.for([
  ["sftp:u@Box:/a//b/", "sftp:u@box:/a/b"],
  ["sftp://u@box:22//a", "sftp:u@box:/a"],
  ["sftp://u@box/./a", "sftp:u@box:a"],
  ["sftp://u@box:23//a b", "sftp://u@box:23//a b"],
  ["sftp://u@[::1]//a", "sftp://u@[::1]:22//a"],
] as const)("%s is the repository %s", ([given, normal]) => {
  expect(normalRepository(given)).toBe(normal);
  expect(normalRepository(normal)).toBe(normal);
});

test.for([
  "sftp:box:/a",
  "sftp:u@box:",
  "sftp:u@box:~/a",
  "sftp:-v@box:/a",
  "sftp:u@-v:/a",
  "sftp:u -v@box:/a",
  "sftp://u:hush@box//a",
  "sftp://u@box:65536//a",
  "sftp://u@box:23//a%20b",
])("%s is refused without being repeated", (given) => {
  expect(() => normalRepository(given)).toThrow(/^The repository is not a plain SFTP address$/);
});

test("only a target on SFTP needs feature level 5", () => {
  const { repository } = backupTargetSchema.shape;
  expect(newerPart(repository, "sftp:u@box:/a", 4)?.level).toBe(5);
  expect(newerPart(repository, "s3:host/bucket", 4)).toBeNull();
});
