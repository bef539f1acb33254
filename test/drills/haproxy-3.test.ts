import { describe } from "vitest";
import { haproxy3Folder } from "../needs/newer.ts";

/* Runs the tests of the proxy with HAProxy 3.0. orch reads PATH when its modules load. */

process.env["PATH"] = `${haproxy3Folder()}:${process.env["PATH"]}`;
describe("proxy", async () =>
  void (await import("../../node/features/ingress/proxy.system.test.ts")));
describe("traffic", async () =>
  void (await import("../../node/features/ingress/proxy-traffic.system.test.ts")));
describe("requests", async () =>
  void (await import("../../node/features/ingress/proxy-requests.system.test.ts")));
describe("canary", async () =>
  void (await import("../../node/features/ingress/proxy-canary.system.test.ts")));
