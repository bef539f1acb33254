import { expect, test } from "vitest";
import { taskView } from "../../test/fixtures/views.ts";
import { portsText, taskUrls } from "./port-views.ts";

const PORT = {
  host: 6400,
  container: 80,
  protocol: "tcp",
  address: "10.0.0.1",
  mode: "ingress",
} as const;

function range(
  count: number,
  step = 1,
): (Omit<typeof PORT, "host" | "container"> & { host: number; container: number })[] {
  return Array.from({ length: count }, (_, i) => ({
    ...PORT,
    host: 9000 + i * step,
    container: 7000 + i,
  }));
}

test("a table joins ranges, also if protocols alternate, and counts what it leaves out", () => {
  const both = range(1000).flatMap((port) => [port, { ...port, protocol: "udp" }]);
  expect(portsText([PORT, ...both])).toBe(
    "10.0.0.1:6400->80, 10.0.0.1:9000-9999->7000-7999, 10.0.0.1:9000-9999->7000-7999/udp",
  );
  expect(portsText(range(1000, 2))).toMatch(/^.{100,200}:9014->7007, and 992 more$/);
  expect(portsText([])).toBe("-");
});

test.each([
  ["nginx", [PORT], "http://10.0.0.1:6400/"],
  ["redis-commander", [PORT], "http://10.0.0.1:6400/"],
  ["nginx", [{ ...PORT, container: 443 }], "https://10.0.0.1:6400/"],
  ["cache", [{ ...PORT, container: 6379 }], "tcp://10.0.0.1:6400"],
  ["bitnami/redis:7", [PORT], "tcp://10.0.0.1:6400"],
  ["ftp", range(1000), "tcp://10.0.0.1:9000-9999"],
])("a port of %s gets the scheme that it probably speaks", (image, ports, expected) => {
  expect(taskUrls([taskView({ image, ports })]).map(({ url }) => url)).toEqual([expected]);
});
