import { expect, test } from "vitest";
import { freezerFile } from "./freezer.ts";

test.each([
  ["7:freezer:/docker/ID\n0::/docker/ID\n", "freezer/docker/ID/freezer.state"],
  ["0::/docker/ID\n", "docker/ID/cgroup.freeze"],
  ["0::/system.slice/docker-ID.scope/init.scope\n", "system.slice/docker-ID.scope/cgroup.freeze"],
  ["0::/system.slice/docker-ID2.scope\n", undefined],
  ["0::/machine.slice/libpod-conmon-ID.scope\n", undefined],
  ["", undefined],
])("the cgroups %j have the freezer %s", (cgroups, path) => {
  expect(freezerFile(cgroups, "ID")?.path.replace("/sys/fs/cgroup/", "")).toBe(path);
});
