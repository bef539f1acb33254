import { expect, test } from "vitest";
import type { NodeUpgradeView } from "../../contract/upgrade.ts";
import type { PackageFile } from "../packages/package-file.ts";
import { clusterView } from "../../test/fixtures/views.ts";
import { fullStopSteps } from "./by-hand.ts";
import {
  lostNodes,
  type Member,
  neededTargets,
  nextStep,
  planUpgrade,
  type Surveyed,
  unfitCluster,
} from "./plan.ts";

const [OLD, NEW] = ["0.2.0+old", "0.2.0+new"];
const DEB: PackageFile = {
  path: "dist/orch_0.2.0_amd64.deb",
  kind: "deb",
  architecture: "amd64",
  version: NEW,
  sourceTime: null,
  sha256: "",
  sizeBytes: 1,
};
const ARCHIVE: PackageFile = {
  ...DEB,
  path: "my orch.tar.gz",
  kind: "archive",
  architecture: "arm64",
};
const CLUSTER = { quorum: true };

function member(name: string, version = OLD): Member {
  return { id: name, name, status: "ready", version };
}

function asked(name: string, change: Partial<NodeUpgradeView> = {}): Surveyed {
  const installation = { kind: "deb" } as const;
  const idle = { phase: "idle", target: null, doneBytes: 0, fault: null } as const;
  const view = { running: OLD, architecture: "amd64", installation, ...idle, ...change };
  return { node: member(name), view };
}

test("each node gets the package of its kind and architecture, unless it has that build", () => {
  const surveyed = [
    asked("a"),
    asked("b", { architecture: "arm64", installation: { kind: "archive" } }),
    asked("c", { running: NEW, phase: "upgraded", target: NEW }),
    // It runs the new build, but may still go back.
    asked("d", { running: NEW, phase: "starting", target: NEW }),
  ];
  expect(planUpgrade(surveyed, [ARCHIVE, DEB], NEW)).toEqual({
    steps: [
      { node: member("a"), file: DEB },
      { node: member("b"), file: ARCHIVE },
    ],
    done: [member("c")],
    underWay: [member("d")],
    manual: [],
  });
});

test("a missing package or another upgrade stops everything", () => {
  const foreign = [asked("a"), asked("b", { architecture: "arm64" })];
  expect(planUpgrade(foreign, [DEB, ARCHIVE], NEW)).toMatchObject({
    message: expect.stringContaining("need a .deb for arm64 (b)"),
  });
  const busy = [asked("a", { phase: "going-back", target: "0.3.0+x" })];
  expect(planUpgrade(busy, [DEB], NEW)).toMatchObject({ code: "conflict" });
});

test("a node that cannot upgrade itself gets a command that fits its machine", () => {
  const installation = {
    kind: "manual",
    reason: "why",
    dataDir: "/a b",
    canBeService: false,
    optedOut: null,
  } as const;
  const surveyed = [asked("a", { architecture: "arm64", installation })];
  const orch = "/opt/orch/bin/orch";
  expect(planUpgrade(surveyed, [DEB, ARCHIVE], NEW)).toMatchObject({
    manual: [
      {
        advice: expect.stringContaining(
          `tar -xf './my orch.tar.gz' -C /opt/orch --strip-components 1 && ln -sf ${orch} /usr/local/bin/orch && ${orch} node stop --for-restart --data-dir '/a b' && ${orch} node start --detach`,
        ),
      },
    ],
  });
});

test("a machine that has opted out keeps its kind of installation, and is restarted", () => {
  const site = { kind: "manual", reason: "masked", dataDir: "/var/lib/orch" } as const;
  const installation = { ...site, canBeService: true, optedOut: "archive" } as const;
  const files = [DEB, { ...ARCHIVE, architecture: "amd64" } as const];
  expect(planUpgrade([asked("a", { installation })], files, NEW)).toMatchObject({
    manual: [{ advice: expect.stringMatching(/tar -xf .* && systemctl restart orch$/) }],
  });
});

test("a node that goes down with the new version stops the upgrade", () => {
  const down = { ...member("b", NEW), status: "down" } as const;
  expect(lostNodes([member("a", NEW), down], OLD)).toBeNull();
  expect(lostNodes([member("a", NEW), down], NEW)?.message).toMatch(/b went down with/);
});

function stepsAt(featureLevel: number, files: PackageFile[], more = {}) {
  return fullStopSteps({ log: { ...clusterView().log, featureLevel }, ...more }, files);
}

test.each([1, 2, 3])("a cluster at level %i gets the steps of a full stop", (level) => {
  expect(stepsAt(level, [DEB])?.message).toMatch(
    /No node was changed[^]*node stop[^]*apt install .\/orch_0.2.0_amd64.deb && \/usr\/bin\/orch node start --service\n +The first/,
  );
  expect(stepsAt(level, [])?.message).toMatch(/npm run package[^]*PACKAGE.deb[^]*PACKAGE.tar.gz/);
});

test("nodes of 0.4.0 upgrade one by one, as soon as their cluster is finalized", () => {
  const upgrade = { level: 4, outdated: [], unheard: [] };
  expect(stepsAt(4, [DEB])).toBeNull();
  expect(stepsAt(3, [DEB], { upgrade })?.hint).toContain("orch cluster finalize");
  const halfway = { upgrade: { ...upgrade, outdated: ["a"] } };
  expect(stepsAt(3, [DEB], halfway)?.message).toContain("All nodes must stop together");
});

test("all nodes must be up, and the manager must have a quorum", () => {
  const nodes = [member("a"), { ...member("b"), status: "down" } as const];
  expect(unfitCluster(CLUSTER, [member("a")])).toBeNull();
  expect(unfitCluster(CLUSTER, nodes)?.message).toMatch(/^Node b is down/);
  expect(unfitCluster({ quorum: false }, [])?.code).toBe("no-manager");
});

test("the manager comes last", () => {
  const steps = ["a", "b"].map((name) => ({ node: member(name), file: DEB }));
  expect(nextStep(steps, "a")?.node.name).toBe("b");
  expect(nextStep(steps.slice(0, 1), "a")?.node.name).toBe("a");
});

test("a mixed cluster needs one package for each kind and architecture that is behind", () => {
  const installation = { kind: "archive" } as const;
  const surveyed = [
    asked("a"),
    asked("b"),
    asked("c", { installation, architecture: "arm64" }),
    asked("d", { installation, running: NEW }),
  ];
  expect(neededTargets(surveyed, NEW)).toEqual([
    { kind: "deb", architecture: "amd64" },
    { kind: "archive", architecture: "arm64" },
  ]);
});
