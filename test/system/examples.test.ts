import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { assert, test } from "vitest";
import { SHOP } from "../fixtures/shop/images.ts";
import { need } from "../needs/need.ts";

need("mypy", "pyflakes3");

/** The shop's libraries are only in its image, so their types are unknown here. */
const WITHOUT_LIBRARIES = "--no-site-packages --ignore-missing-imports --allow-untyped-decorators";

test.for(["pyflakes3 .", `mypy --strict --cache-dir /dev/null ${WITHOUT_LIBRARIES} .`])(
  "the shop's Python passes %s",
  { timeout: 120_000 },
  (command) => {
    const cwd = join(SHOP, "app");
    const { status, stdout, stderr } = spawnSync(command, { cwd, shell: true, encoding: "utf8" });
    assert.equal(status, 0, stdout + stderr);
  },
);
