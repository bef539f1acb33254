import { expect, test } from "vitest";
import { readDeviceSettings } from "./settings/devices.ts";
import { deviceFacts } from "./devices.ts";

const LIST = `GPU 0: NVIDIA A100-SXM4-40GB (UUID: GPU-5d5b-a0)
  MIG 1g.5gb      Device  0: (UUID: MIG-c6d4)
`;
const FOUND = [{ kind: "gpu", id: "GPU-5d5b-a0", units: 1, model: "NVIDIA A100-SXM4-40GB" }];

test.each([
  ["auto", [], LIST, true, { devices: FOUND, gpuUse: "shared" }],
  ["exclusive", [], LIST, true, { devices: FOUND }],
  ["auto", [], "", true, { gpuUse: "uncounted" }],
  ["auto", [], "", false, {}],
  ["none", [], LIST, true, {}],
  ["1:T4", [], LIST, true, { devices: [{ kind: "gpu", id: "0", units: 1, model: "T4" }] }],
  ["auto", ["NVIDIA-GPU=x"], LIST, true, { devices: [{ ...FOUND[0], id: "x", model: null }] }],
  ["0", ["SSD=3"], "", false, { devices: [{ kind: "ssd", id: null, units: 3, model: null }] }],
])("--gpus %s with the resources %j", (gpus, resources, list, hasSigns, facts) => {
  const settings = readDeviceSettings(gpus, resources);
  expect(deviceFacts(settings, () => ({ list, hasSigns }))).toStrictEqual(facts);
});

test.each([
  "many",
  "-1",
  "257",
  "2:",
  "0 a",
  "0 a=0",
  "0 a=1.5",
  "0 a=x A=x",
  "0 a=1 a=x",
  "1 gpu=1",
])("the settings %s are refused", (words) => {
  const [gpus = "", ...resources] = words.split(" ");
  expect(() => readDeviceSettings(gpus, resources)).toThrow(/^--g/);
});
