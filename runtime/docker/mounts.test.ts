import { expect, test } from "vitest";
import { taskId } from "../../state/ids.ts";
import { specOf } from "../../test/compliance/engine.ts";
import { ownerOf } from "../../test/fixtures/owner.ts";
import { mountFields } from "./mounts.ts";
import { inPodmansWords } from "./podman-keys.ts";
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

test("Podman gets no path that it would split into more fields of the mount", () => {
  const mount = { Type: "volume", Source: "v", Target: "/a b=c" } as const;
  const VolumeOptions = { NoCopy: false, Labels: {}, DriverConfig: { Name: "", Options: {} } };
  const send = (changes: object) =>
    inPodmansWords({ HostConfig: { Mounts: [{ ...mount, ...changes }] } }).HostConfig?.Mounts;
  expect(send({})).toEqual([mount]);
  for (const path of ["/a,b", '/a"', "/a\nb"])
    for (const changes of [
      { Source: path },
      { Target: path },
      { VolumeOptions: { ...VolumeOptions, Subpath: path } },
    ])
      expect(() => send(changes)).toThrow("Podman cannot mount");
});

test("ranges in `expose` that overlap cost no more than their ports", () => {
  const spec = specOf({ image: "a", commands: { forever: [] } }, taskId("1-0"));
  const exposed = (expose: readonly string[]): readonly string[] => {
    const container = { ...spec, image: "a", ports: [], options: { expose } };
    return Object.keys(createOptions(container, ownerOf("a")).ExposedPorts ?? {});
  };
  expect(exposed(["7/tcp", "1-3/tcp", "2/tcp", "2/udp", "3-4/tcp"]).join(" ")).toBe(
    "1/tcp 2/tcp 3/tcp 4/tcp 7/tcp 2/udp",
  );
  expect(exposed(Array.from({ length: 2_000 }, (_, i) => `${i + 1}-65535/tcp`))).toHaveLength(
    65_535,
  );
});
