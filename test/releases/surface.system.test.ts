import { expect, test } from "vitest";
import { lastRelease } from "./recorded.ts";
import { CHECKOUT } from "../needs/checkout.ts";
import { recordedSurface } from "./surface-list.ts";
import { metricsOf } from "./surface-tour.ts";

test("a node has the metrics of the last release", async () => {
  const today = await metricsOf(CHECKOUT);
  const lost = recordedSurface(lastRelease()).lostIn(today, ["metric"]);
  expect(lost).toEqual([]);
});
