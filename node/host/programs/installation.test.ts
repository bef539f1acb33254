import { expect, test } from "vitest";
import { familyOf } from "../../../lib/programs.ts";
import { obstacleOf } from "./installation.ts";

const FIT = { family: familyOf("ID=fedora"), isRoot: true, hasSystemd: true };

test.for([
  [{ isRoot: false }, "as root", "dnf install -y iproute"],
  [{ hasSystemd: false }, "systemd", "dnf install -y iproute"],
  [{ family: familyOf("ID=nixos") }, "distribution", "the package iproute2"],
] as const)("a machine with %j says what to install by hand", ([facts, reason, hint]) => {
  expect(obstacleOf("ip", FIT)).toBeNull();
  expect(obstacleOf("ip", { ...FIT, ...facts })).toMatchObject({
    message: expect.stringContaining(reason),
    hint: expect.stringContaining(hint),
  });
});
