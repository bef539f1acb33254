import {
  deviceKey,
  type DeviceUse,
  GPU,
  type NodeDevices,
} from "../../../state/services/devices.ts";
import { WHOLE_MILLI } from "../../../state/schemas/device.ts";
import type { Task } from "../../../state/tasks/task.ts";
import type { DeviceView } from "../../../contract/nodes.ts";
import type { TaskView } from "../../../contract/tasks.ts";

export function deviceViews({ devices = [] }: NodeDevices, use: DeviceUse): readonly DeviceView[] {
  return devices.map((device) => ({
    ...device,
    allocated: (use.get(deviceKey(device)) ?? 0) / WHOLE_MILLI,
  }));
}

/** Adds up how many GPUs there are, or how many are allocated. */
export function countGpus(devices: readonly DeviceView[], field: "units" | "allocated"): number {
  const sum = devices.reduce((total, each) => total + (each.kind === GPU ? each[field] : 0), 0);
  return Math.round(sum * WHOLE_MILLI) / WHOLE_MILLI;
}

export function grantViews({ devices = [] }: Task): TaskView["devices"] {
  return devices.map(({ kind, id, milli }) => ({ kind, id, units: milli / WHOLE_MILLI }));
}
