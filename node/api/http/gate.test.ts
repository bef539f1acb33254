import { createHash } from "node:crypto";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { formatApiToken } from "../../../io/api-token.ts";
import { fault, faultOf } from "../../../lib/errors.ts";
import { UNKNOWN_TOKEN } from "../../../state/tokens.ts";
import type { Request, Response } from "../../core/request.ts";
import { Gate, type Listener } from "./gate.ts";
import { tokenCheck } from "./guard.ts";

const secret = new Uint8Array(32).fill(1);
const TOKEN = formatApiToken({ secret, fingerprint: "0".repeat(64) });
const DIGEST = createHash("sha256").update(secret).digest("hex");
const HOLDER = { id: "1", name: "eye", role: "view", jobs: [], grants: [] };

function manager(request: Request): Response {
  const isKnown = JSON.stringify(request).includes(DIGEST);
  return isKnown
    ? { kind: "ok", index: 1, manager: "a", body: HOLDER }
    : { kind: "refused", fault: UNKNOWN_TOKEN };
}

function gateOf(answer = manager, isWorker = false) {
  const asked: Request[] = [];
  const request = async (each: Request): Promise<Response> => {
    asked.push(each);
    return answer(each);
  };
  const gate = new Gate({ request, isWorker }, tokenCheck("root", "file", "socket"));
  /** The name of the caller, or the code of the refusal. */
  const admit = (listener: Listener, authorization: string, id = "getMachine"): Promise<string> =>
    gate
      .admit(listener, { id, method: "GET", path: "/" }, { host: "localhost", authorization })
      .then(
        (bearer) => bearer?.holder.name ?? "admin",
        (error: unknown) => faultOf(error).code,
      );
  return { admit, asked };
}

test("the admin token counts only on loopback, and it and the socket need no manager", async () => {
  const { admit, asked } = gateOf();
  const listeners = ["socket", "loopback", "tls"] as const;
  const callers = (header: string) => Promise.all(listeners.map((each) => admit(each, header)));
  expect(await callers("Bearer root")).toEqual(["admin", "admin", "unauthorized"]);
  expect(await callers("Bearer old")).toEqual(["admin", "unauthorized", "unauthorized"]);
  expect(asked).toEqual([]);
  expect(await callers(`Bearer ${TOKEN}`)).toEqual(["eye", "eye", "eye"]);
  expect(JSON.stringify(asked)).not.toContain(TOKEN);
});

test("a route without a rule is only for admins", async () => {
  const { admit } = gateOf();
  expect(await admit("socket", `Bearer ${TOKEN}`, "new")).toBe("forbidden");
  expect(await admit("socket", "", "new")).toBe("admin");
});

test("a token is refused if no manager can check it", async () => {
  const { admit } = gateOf(() => ({
    kind: "refused",
    fault: fault("no-manager", "No answer", ""),
  }));
  expect(await admit("socket", `Bearer ${TOKEN}`)).toBe("no-manager");
});

test("a worker asks nobody about a token", async () => {
  const { admit, asked } = gateOf(manager, true);
  expect(await admit("loopback", `Bearer ${TOKEN}`)).toBe("unauthorized");
  expect(await admit("loopback", "Bearer root")).toBe("admin");
  expect(await admit("loopback", "Bearer root", "listJobs")).toBe("forbidden");
  expect(await admit("tls", `Bearer ${TOKEN}`)).toBe("forbidden");
  expect(asked).toEqual([]);
});

test("a damaged token is refused everywhere, and does not count as the socket's admin", async () => {
  const at = fc.integer({ min: "orchapi1-".length, max: TOKEN.length - 1 });
  const listeners = fc.constantFrom<Listener>("socket", "loopback", "tls");
  await fc.assert(
    fc.property(listeners, at, fc.string(), async (listener, index, text) => {
      const damaged = TOKEN.slice(0, index) + text + TOKEN.slice(index + 1);
      fc.pre(damaged.trim().toLowerCase() !== TOKEN);
      expect(await gateOf().admit(listener, `Bearer ${damaged}`)).toBe("unauthorized");
      expect(await gateOf().admit("tls", text)).toBe("unauthorized");
    }),
  );
});
