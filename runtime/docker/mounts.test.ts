import { expect, test } from "vitest";
import { taskId } from "../../state/ids.ts";
import { specOf } from "../../test/compliance/engine.ts";
import { ownerOf } from "../../test/fixtures/owner.ts";
import { mountFields } from "./mounts.ts";
import { createOptions } from "./spec.ts";

test("a folder of a volume is never replaced by the whole volume, whatever else the mount says", () => {
  const spec = specOf({ image: "nginx", commands: { forever: ["serve"] } }, taskId("1-0"));
  const volume = { kind: "named", name: "v", target: "/v", readOnly: false, driver: null } as const;
  for (const more of [{}, { selinux: "z" }, { noCopy: true }] as const) {
    const volumes = [{ ...volume, ...more, subpath: "a/b", shared: false }];
    expect(mountFields({ ...spec, volumes }, [])).toMatchObject({
      Mounts: [{ Target: "/v", VolumeOptions: { Subpath: "a/b" } }],
    });
  }
});

test("a volume of a stack gets the stack's label", () => {
  const spec = specOf({ image: "nginx", commands: { forever: ["serve"] } }, taskId("1-0"));
  const volume = { kind: "named", name: "v", target: "/v", readOnly: false, driver: null } as const;
  expect(mountFields({ ...spec, volumes: [{ ...volume, shared: false }] }, [])).toMatchObject({
    Mounts: [{ VolumeOptions: { Labels: { "com.docker.stack.namespace": spec.job } } }],
  });
});

test("a container can be created from the saved assignment of an older version", () => {
  const { swarm: _, ...old } = specOf({ image: "a", commands: { forever: [] } }, taskId("1-0"));
  const volume = { kind: "named", name: "v", target: "/v", readOnly: false, driver: null } as const;
  const spec = { ...old, image: "a", volumes: [{ ...volume, shared: false }] };
  expect(createOptions(spec, ownerOf("a"), []).HostConfig?.Mounts).toMatchObject([
    { Target: "/v" },
  ]);
});
