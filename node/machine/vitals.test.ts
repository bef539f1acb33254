import { expect, test } from "vitest";
import { segmentsByRemote, vitalsMeter } from "./vitals.ts";

const DISKS = { flushMs: 7, isReadOnly: false };

test("a sample has what the kernel has counted since the last one", () => {
  let n = 0;
  const files = (): Record<string, string> => ({
    "/proc/net/snmp": `Tcp: RtoAlgorithm RtoMin\nTcp: 1 200 120000 -1 5 5 0 0 2 900 ${100 * n} ${3 * n} 0 0 0\n`,
    "/proc/stat": `cpu  ${30 * n} 0 0 ${10 * n} 0 0 0 ${60 * n} ${5 * n} 0\n`,
    "/proc/meminfo": "MemTotal:  1000 kB\nMemFree:  10 kB\nMemAvailable:  50 kB\n",
    "/proc/pressure/memory": "some avg10=50.00 avg60=1.00\nfull avg10=35.50 avg60=1.00\n",
  });
  const measure = vitalsMeter(DISKS, (path) => files()[path] ?? "");
  n = 1;
  expect(measure()).toMatchObject({
    segments: { sent: 100, resent: 3 },
    stealPercent: 60,
    memoryPressurePercent: 35.5,
    flushMs: 7,
  });
});

test("a container that waits at its own memory limit is no symptom of the machine", () => {
  const text = "MemTotal:  1000 kB\nMemAvailable:  500 kB\nfull avg10=80.00\n";
  expect(vitalsMeter(DISKS, () => text)().memoryPressurePercent).toBe(0);
});

test("a kernel without these files shows no symptom", () => {
  const nothing = { segments: { sent: 0, resent: 0 }, stealPercent: 0, memoryPressurePercent: 0 };
  expect(vitalsMeter(DISKS, () => "")()).toMatchObject(nothing);
});

test.for([
  ["192.0.2.1:7400", "192.0.2.1 7400"],
  ["[::ffff:192.0.2.1]:7400", "192.0.2.1 7400"],
  ["[2001:db8::1]:7400", "2001:db8::1 7400"],
])(
  "the connection to %s has lost what was sent again, but did not arrive twice",
  ([remote, key = ""]) => {
    const figures = "bytes_retrans:25343 segs_out:900 data_segs_out:650 retrans:1/22 dsack_dups:5";
    const line = `0      0      192.0.2.2:35966 ${remote} bbr rto:224 ${figures}`;
    expect(segmentsByRemote(`${line}\n`).get(key)).toEqual({ sent: 650, resent: 17 });
  },
);
