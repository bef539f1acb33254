import { chownSync, mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { need } from "../../test/needs/need.ts";
import { changeContexts, contextsFile, readContexts } from "./contexts.ts";
import { dropMachine } from "./drop-machine.ts";

// `sudo -E`, and every sudo on macOS, runs orch as root with the user's home folder.

const USER = 65_534;
let home: string;

beforeEach(() => {
  need("namespaces");
  home = mkdtempSync(join(tmpdir(), "orch-home-"));
  vi.stubEnv("XDG_CONFIG_HOME", home);
  mkdirSync(dirname(contextsFile()));
  for (const folder of [home, dirname(contextsFile())]) chownSync(folder, USER, USER);
});

afterEach(() => {
  process.seteuid?.(0);
  vi.unstubAllEnvs();
  rmSync(home, { recursive: true });
});

test("root leaves the contexts to the owner of their folder", () => {
  changeContexts((all) => all);
  expect(statSync(contextsFile()).uid).toBe(USER);
});

test("contexts that the user may not read do not send a command to this machine", () => {
  writeFileSync(contextsFile(), "{}", { mode: 0o600 });
  process.seteuid?.(USER);
  expect(readContexts).toThrow(/Cannot read the contexts .*permission denied/);
});

test("the home folder of another user has no contexts", () => {
  writeFileSync(contextsFile(), "{}");
  process.seteuid?.(USER - 1);
  expect(readContexts()).toEqual({ current: null, contexts: [] });
});

test.each([
  [["ssh://root@b", "ssh://a"], ["ssh://a"]],
  [["ssh://10.0.0.2:22", "ssh://10.0.0.22"], ["ssh://10.0.0.22"]],
  [
    ["ssh://192.0.2.1", "ssh://alias"],
    ["ssh://192.0.2.1", "ssh://alias"],
  ],
  [["ssh://b"], ["ssh://b"]],
])("when b leaves, a context with %j keeps %j", (hosts, kept) => {
  changeContexts(() => ({ current: null, contexts: [{ name: "shop", hosts }] }));
  const router = "/ip4/192.0.2.1/tcp/7400";
  const leaving = { name: "b", addresses: ["/ip4/10.0.0.2/tcp/7400", router] };
  dropMachine("shop", leaving, [{ name: "a", addresses: [router] }]);
  expect(readContexts().contexts).toEqual([{ name: "shop", hosts: kept }]);
});
