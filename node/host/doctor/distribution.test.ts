import { expect, test } from "vitest";
import { installCommand } from "./distribution.ts";

test.for([
  ["ID=ubuntu\nID_LIKE=debian", /^apt-get .* -y iproute2 conntrack docker.io$/],
  ["VERSION_ID=42\nID=fedora", "dnf install -y iproute conntrack-tools moby-engine"],
  [
    'ID="rocky"\nID_LIKE="rhel centos fedora"',
    /--add-repo \S+docker-ce.repo && dnf install -y iproute conntrack-tools docker-ce$/,
  ],
  ['ID="sles"\nID_LIKE="suse"', "zypper install -y iproute2 conntrack-tools docker"],
  ["ID=manjaro\nID_LIKE=arch", "--noconfirm iproute2 conntrack-tools docker"],
  ["", /^apt-get .* -y iproute2 conntrack docker.io$/],
] as const)("%j gets its own package manager and names", ([osRelease, command]) => {
  expect(installCommand(["iproute2", "conntrack", "docker.io"], osRelease)).toMatch(command);
});
