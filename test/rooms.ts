/** Which folder may import which. test/tidy.test.ts checks it, and ARCHITECTURE.md says why. */

interface Room {
  readonly imports: readonly string[];
  /** From these files and folders, only types may be imported. */
  readonly types?: readonly string[];
}

/**
 * The only folder of the core whose files may import a package. This package is zod: see decision
 * 0030.
 */
export const SCHEMAS = "state/schemas/";
const INSTALLATION = "runtime/installation.ts";
const VIEWS = [
  "node/core/views/types.ts",
  "node/core/views/doctor-types.ts",
  "node/core/views/history-types.ts",
  "node/core/views/maintenance-types.ts",
  "node/core/views/overlay-types.ts",
  "node/core/views/rollout-types.ts",
  "node/core/views/why-types.ts",
  "node/core/views/schedule-types.ts",
];
const DRIVER_PARTS = ["runtime/channel/", "runtime/listening-ports.ts"];
const ENGINE = [
  "runtime/engine.ts",
  "runtime/owner.ts",
  "runtime/exit-message.ts",
  "runtime/health-check.ts",
];

/**
 * The core. These files import only each other, and never use a clock, the network or the disk.
 * Otherwise a simulator run could not be repeated, and two nodes could get different results from
 * the same log.
 */
export const CORE = [
  "lib/",
  "consensus/",
  "state/",
  "scheduler/",
  "runtime/worker/",
  "runtime/memory/engine.ts",
  ...ENGINE,
  "node/core/",
];
/**
 * The only files of the core that may use promises. Their types describe the disk, the network and
 * the engine, which are asynchronous.
 */
export const PORTS = ["runtime/engine.ts", "node/core/ports/disk.ts", "node/core/ports/network.ts"];

/**
 * The allowed imports of each room, besides its own files. A room is a folder or a file. A path
 * belongs to the room with the longest matching entry. A new folder must be added here.
 */
export const ROOMS: Readonly<Record<string, Room>> = {
  "lib/": { imports: [] },
  "consensus/": { imports: ["lib/"] },
  "consensus/autopilot/": {
    imports: ["lib/", "consensus/membership.ts"],
    types: ["consensus/message.ts"],
  },
  "state/": { imports: ["lib/"] },
  "scheduler/": { imports: ["lib/", "state/"] },
  "runtime/": { imports: ["lib/", "state/", "runtime/"] },
  "runtime/channel/": { imports: ["lib/"] },
  "runtime/daemon/": { imports: ["lib/", INSTALLATION] },
  "runtime/docker/": { imports: ["lib/", "state/", ...DRIVER_PARTS, ...ENGINE] },
  "runtime/lease-watchdog/": {
    imports: [
      "lib/",
      "state/",
      "runtime/clock.ts",
      "runtime/daemon/",
      "runtime/docker/",
      "runtime/process/",
      INSTALLATION,
    ],
    types: ["runtime/worker/", "runtime/owner.ts"],
  },
  "runtime/memory/": { imports: ["lib/", "state/", ...ENGINE] },
  "runtime/process/": {
    imports: ["lib/", "state/", "runtime/file-store.ts", ...DRIVER_PARTS, ...ENGINE],
  },
  "runtime/worker/": { imports: ["lib/", "state/", ...ENGINE] },
  "compose/document/": { imports: ["lib/", "state/names.ts"] },
  "compose/job/": {
    imports: [
      "state/services/constraint.ts",
      "lib/",
      "compose/document/",
      "state/services/devices.ts",
      "state/names.ts",
      "state/services/sidecar.ts",
      "state/services/slots.ts",
      "state/swarm/socket.ts",
      SCHEMAS,
    ],
    types: ["state/spec.ts"],
  },
  "compose/export/": {
    imports: [
      "lib/",
      "compose/document/",
      "compose/job/options.ts",
      "state/swarm/socket.ts",
      SCHEMAS,
    ],
    types: ["state/spec.ts"],
  },
  "node/core/": { imports: CORE },
  "node/storage/": {
    imports: [
      "lib/",
      "consensus/",
      "state/",
      "node/core/ports/disk.ts",
      "runtime/worker/checkpoint.ts",
    ],
    types: ["node/core/ports/network.ts"],
  },
  "node/network/": {
    imports: ["lib/", "consensus/wire.ts", "state/", "node/core/sections.ts"],
    types: ["node/core/", "runtime/engine.ts", "runtime/worker/checkpoint.ts"],
  },
  "node/api/": {
    imports: ["lib/", "state/", "compose/", "node/machine/boot-id.ts", "node/secrets/sealing.ts"],
    types: ["node/core/request.ts", ...VIEWS, "runtime/engine.ts"],
  },
  "node/api/cluster-backend.ts": {
    imports: [
      "lib/",
      "state/",
      "node/api/",
      "node/core/",
      "node/images/",
      "node/overlay/inspection/",
      "node/network/",
      "node/secrets/",
      "node/storage/",
      "node/streams/",
    ],
    types: ["node/event-loop.ts", "runtime/"],
  },
  "node/api/docker/server/": {
    imports: ["lib/", "state/", "node/api/", "node/network/", "runtime/docker/"],
    types: ["node/", "runtime/"],
  },
  "node/api/docker/system/": { imports: ["lib/", "state/", "node/api/", "node/network/"] },
  "node/docker-api/endpoints.ts": { imports: ["node/docker-api/"] },
  "node/streams/": {
    imports: ["lib/", "state/", "node/api/"],
    types: ["node/core/", "node/event-loop.ts", "runtime/"],
  },
  "node/docker-api/": {
    imports: ["lib/", "state/", "compose/", "node/api/", "node/core/views/", "scheduler/slots.ts"],
    types: ["node/core/request.ts", "runtime/engine.ts"],
  },
  "node/overlay/": {
    imports: [
      "lib/",
      "state/",
      "node/storage/files.ts",
      "node/repeated.ts",
      "runtime/daemon/",
      "runtime/docker/bridges.ts",
    ],
    types: ["node/core/", "runtime/", "node/settings/settings.ts"],
  },
  "node/api/docker/services/": {
    imports: ["lib/", "state/", "node/api/", "node/core/views/", "scheduler/slots.ts"],
    types: ["node/core/request.ts", "runtime/engine.ts"],
  },
  "node/overlay/inspection/": {
    imports: [
      "lib/",
      "state/",
      "node/api/",
      "node/overlay/",
      "node/images/survey.ts",
      "node/core/views/check-step.ts",
    ],
    types: ["node/core/", "node/event-loop.ts", "node/streams/", "runtime/engines.ts"],
  },
  "node/docker-api/relay/": {
    imports: [
      "lib/",
      "state/",
      "node/api/socket.ts",
      "runtime/docker/address.ts",
      "runtime/daemon/",
    ],
    types: ["node/event-loop.ts", "runtime/"],
  },
  "node/images/": {
    imports: ["lib/", "state/"],
    types: ["node/api/backend.ts", "node/core/", "node/secrets/", "runtime/"],
  },
  "node/secrets/": {
    imports: ["lib/", "state/", "node/storage/"],
    types: ["node/core/"],
  },
  "node/machine/": {
    imports: ["lib/", "state/", INSTALLATION],
    types: ["node/settings/settings.ts", "runtime/engine.ts", ...VIEWS],
  },
  "node/recovery/": {
    imports: [
      "lib/",
      "state/",
      "runtime/clock.ts",
      "node/core/",
      "node/machine/",
      "node/network/",
      "node/secrets/",
      "node/storage/",
    ],
  },
  "node/repeated.ts": { imports: [] },
  "node/entry/address-keeper.ts": {
    imports: ["lib/", "state/", "node/repeated.ts", "node/storage/files.ts"],
    types: ["node/core/effect.ts", "node/network/"],
  },
  "node/engine/container-lists.ts": {
    imports: ["node/repeated.ts"],
    types: ["runtime/", "node/core/"],
  },
  "node/engine/steps.ts": {
    imports: ["lib/"],
    types: ["runtime/", "state/ids.ts", "node/overlay/", "node/docker-api/relay/"],
  },
  "node/event-loop.ts": {
    imports: [
      "node/engine/steps.ts",
      "node/engine/container-lists.ts",
      "lib/",
      "consensus/",
      "state/",
      "runtime/clock.ts",
      "node/core/",
      "node/network/",
      "node/storage/",
    ],
    types: ["runtime/", "node/secrets/", "node/overlay/", "node/docker-api/relay/"],
  },
  "node/engine/volumes.ts": { imports: ["runtime/", "state/"], types: ["node/event-loop.ts"] },
  "node/engine/disks.ts": {
    imports: ["state/", "node/machine/"],
    types: ["runtime/", "node/event-loop.ts", "node/settings/settings.ts"],
  },
  "node/engine/docker.ts": {
    imports: ["lib/", "runtime/", "node/engine/volumes.ts"],
    types: ["state/nodes/node-record.ts", "node/event-loop.ts", "node/overlay/"],
  },
  "node/settings/devices.ts": { imports: ["lib/", "state/"] },
  "node/settings/docker.ts": { imports: [] },
  "node/settings/error.ts": { imports: ["lib/"] },
  "node/settings/addresses.ts": {
    imports: ["lib/", "node/network/libp2p/address.ts", "node/settings/error.ts"],
  },
  "node/settings/settings.ts": {
    imports: [
      "lib/",
      "state/",
      "node/core/timing.ts",
      "node/settings/addresses.ts",
      "node/settings/error.ts",
      "node/settings/devices.ts",
      "node/settings/docker.ts",
      "node/storage/format-1/settings.ts",
    ],
  },
  "node/main.ts": {
    imports: [
      "lib/",
      "state/",
      "node/doctor/program.ts",
      "node/entry/enter.ts",
      "node/entry/entrance.ts",
      "node/service/",
      "node/start.ts",
      "node/stop.ts",
      "node/entry/rejoin.ts",
      "node/entry/join-again.ts",
      "node/settings/settings.ts",
      "node/machine/",
      "node/network/",
      "node/recovery/",
      "node/storage/data-dir.ts",
      "node/storage/disk.ts",
    ],
  },
  "node/entry/entrance.ts": { imports: [], types: ["node/"] },
  "node/service/": { imports: ["lib/", "runtime/", "node/"] },
  "node/doctor/": { imports: ["lib/", "state/", "runtime/", "node/"] },
  "node/doctor/report.ts": { imports: ["lib/"], types: VIEWS },
  "node/stop.ts": { imports: ["lib/", "node/storage/data-dir.ts"] },
  "node/entry/rejoin.ts": { imports: ["lib/", "runtime/", "node/"] },
  "node/entry/enter.ts": { imports: ["lib/", "runtime/clock.ts", "node/"] },
  "node/entry/join-again.ts": { imports: ["lib/", "node/"] },
  "node/entry/manager-search.ts": {
    imports: ["node/machine/", "node/network/"],
    types: ["node/core/", "state/ids.ts"],
  },
  "node/start.ts": {
    imports: ["compose/job/calendar.ts", "lib/", "consensus/", "state/", "runtime/", "node/"],
  },
  "cli/import/": {
    imports: [
      "lib/",
      "state/",
      "cli/",
      "compose/export/",
      "compose/swarm/",
      "node/machine/prompt.ts",
    ],
    types: [...VIEWS, "node/docker-api/containers/running.ts"],
  },
  // The CLI gets everything else over HTTP. Both programs ask for tokens in the same way.
  "cli/": {
    imports: [
      "cli/import/swarm.ts",
      "node/doctor/report.ts",
      "node/secrets/sealing.ts",
      "node/storage/format-1/convert.ts",
      INSTALLATION,
      "lib/",
      "state/",
      "compose/document/",
      "compose/export/",
      "node/machine/boot-id.ts",
      "node/machine/prompt.ts",
    ],
    types: VIEWS,
  },
};
