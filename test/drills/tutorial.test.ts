import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import { exitCodeOf, prepareLaptop, standIn, type } from "../fixtures/servers/reader.ts";
import type { Server } from "../fixtures/servers/server.ts";
import { testLab } from "../fixtures/servers/test-lab.ts";
import { importShopImages } from "../fixtures/shop/images.ts";
import { FLOATING } from "../fixtures/shop/open-shop.ts";
import { isConfirmed, Visitors } from "../fixtures/shop/visitors.ts";
import { masked, patternOf, stepsOf } from "../fixtures/transcript.ts";

// Covers: docs/start/tutorial README cli/output/ cli/commands/cluster/ cli/commands/jobs/
// Covers: examples/shop/

/*
 * Runs the commands of the tutorial as they stand, and compares their exit codes and outputs with
 * the text. Only the public images, the power switch and what `standIn` replaces are not the
 * reader's. The tests run in order.
 */

const ROOT = join(import.meta.dirname, "../..");
const STEPS = stepsOf(readFileSync(join(ROOT, "docs/start/tutorial.md"), "utf8"));
const SLOW = { timeout: 1_200_000 };
const SOON = { timeout: 120_000, interval: 1_000 };
/** These commands show a state that the reader may have to wait for. */
const REPEATED = new Set(["orch status", "orch node ls", "orch logs shop.worker --tail 1"]);

const lab = await testLab({ servers: 3 });
const { laptop } = lab;
const visitors = new Visitors(laptop, [FLOATING]);
/** The server that holds the address. The text calls it s1. */
let holder = "s1";

/**
 * Translates the names of servers between the text and the lab. Their rows stay sorted. The `s3` in
 * the address of a bucket is no server.
 */
function swapped(text: string): string {
  return text
    .replaceAll(new RegExp(`\\b(?:s1|${holder})\\b(?!:http)`, "g"), (name) =>
      name === holder ? "s1" : holder,
    )
    .replaceAll(/(?:^s\d {2}.*\n)+/gm, (rows) => rows.split(/^/m).toSorted().join(""));
}

/** A visitor leaves a file first, which `checkShop` must find again. */
async function pullPlug(server: Server): Promise<void> {
  await laptop.sh("cp shop/root.crt .");
  expect(isConfirmed(await visitors.visit("upload"))).toBe(true);
  expect(await server.sh(`ip address show to ${FLOATING.host}`)).not.toBe("");
  await server.powerOff();
}

/** After the plug and the restore, the shop takes new orders and has lost no upload. */
async function checkShop(): Promise<void> {
  await visitors.during(() => visitors.served());
  expect(await visitors.audit()).toEqual({ lost: [], doubled: [], damaged: [] });
}

test("the tutorial works as it is written", SLOW, async () => {
  expect(STEPS.filter(({ kind }) => kind === "plug")).toHaveLength(2);
  const removal = STEPS.find((step) => "command" in step && step.command.startsWith("orch down"));
  expect(removal).toBeDefined();
  await Promise.all([prepareLaptop(lab), importShopImages(laptop)]);
  for (const step of STEPS) {
    if (step.kind === "plug") {
      const server = lab.server(Number(swapped(step.machine).slice(1)));
      await (step.isOn ? server.powerOn() : pullPlug(server));
      continue;
    }
    const { command, shown } = step;
    const running = lab.servers.filter(({ isOn }) => isOn).map(({ name }) => swapped(name));
    const check = async (): Promise<void> => {
      const { code, output } = await type(laptop, swapped(standIn(command)));
      holder = /^Address: .* \(on (s\d)\)$/m.exec(output)?.[1] ?? holder;
      expect({ command, code, output: masked(swapped(output), running) }).toEqual({
        command,
        code: exitCodeOf(command, shown),
        output: expect.stringMatching(patternOf(masked(standIn(shown), running))),
      });
    };
    if (step === removal) await checkShop();
    await (REPEATED.has(command) ? vi.waitFor(check, SOON) : check());
  }
});

test("the Compose file of the README serves its domain", SLOW, async () => {
  const [, compose] =
    /```yaml\n([^]*?)```/.exec(readFileSync(join(ROOT, "README.md"), "utf8")) ?? [];
  await laptop.sh(
    `mkdir site; cd site; cat >compose.yaml; echo open >index.html
    printf 'FROM debian:13-slim\\nCOPY index.html .\\nCMD ["python3", "-m", "http.server"]\\n' >Dockerfile`,
    present(compose, "the README has a Compose file"),
  );
  expect(await laptop.sh("cd site; orch run 2>&1")).not.toMatch(/warning/i);
  const flags = `--cacert root.crt --resolve shop.example.com:443:${FLOATING.host}`;
  expect(await laptop.sh(`curl -sS ${flags} https://shop.example.com`)).toBe("open");
});
