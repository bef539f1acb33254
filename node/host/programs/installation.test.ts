import { expect, test } from "vitest";
import { familyOf } from "../../../lib/programs.ts";
import { obstacleOf, shownLines } from "./installation.ts";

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

test.for([
  ["ID=ubuntu", "haproxy", /ppa:vbernat\S+ && .+ install -y haproxy`/],
  ['ID=rocky\nID_LIKE="rhel fedora"', "restic", /epel-release.* && dnf install -y restic`/],
  ['ID=rocky\nID_LIKE="rhel fedora"', "lego", /go-acme\/lego\/releases/],
  ["ID=fedora", "lego", /dnf install -y golang-github-acme-lego/],
  ["ID=fedora", "ssh", /dnf install -y openssh-clients`/],
] as const)("%j is told where it gets %s", ([osRelease, program, command]) => {
  const machine = { ...FIT, isRoot: false, family: familyOf(osRelease) };
  expect(obstacleOf(program, machine)?.hint).toMatch(command);
});

test("the complaints about the unit that orch has masked are not shown, but other errors are", () => {
  const log = `Setting up haproxy (2.6.12-1) ...
Failed to preset unit, unit /run/systemd/system/haproxy.service is masked.\r
/usr/bin/deb-systemd-helper: error: systemctl preset failed on haproxy.service: No such file or directory
dpkg: error: disk full`;
  expect(shownLines(log)).toEqual(["Setting up haproxy (2.6.12-1) ...", "dpkg: error: disk full"]);
});
