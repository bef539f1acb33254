import { expect, test } from "vitest";
import { warningsOf } from "../../test/fixtures/compose.ts";

const NETWORK = "networks: {n: {ipam: {config: [{subnet: 10.9.0.0/24}]}}}";

function idle(key: string, order: string, web: string, other = ""): readonly string[] {
  const deploy = `deploy: {${key}: {order: ${order}}}`;
  const file = `services:\n  web: {image: a, ${deploy}, ${web}}\n  other: {image: a, ${other}}\n${NETWORK}`;
  return warningsOf(file).filter((line) => line.includes(`services.web.deploy.${key}.order`));
}

test.each([
  ["at-most-one", "x-orch: {partition: at-most-one}", ""],
  ["fixed address", "networks: {n: {ipv4_address: 10.9.0.5}}", ""],
  ["fixed address", 'mac_address: "02:42:ac:11:00:02"', ""],
  ["uses the container of another", 'network_mode: "service:other"', ""],
  ["another service uses its container", "", 'network_mode: "service:web"'],
])("start-first without effect is named with its reason: %s", (reason, web, other) => {
  for (const key of ["update_config", "rollback_config"]) {
    expect(idle(key, "start-first", web, other)).toEqual([expect.stringContaining(reason)]);
    expect(idle(key, "stop-first", web, other)).toEqual([]);
    expect(idle(key, "start-first", "volumes: [/srv:/srv]")).toEqual([]);
  }
});
