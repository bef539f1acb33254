import { expect, test } from "vitest";
import { recordedReleases, recordedSurface } from "./surface-list.ts";
import { CHECKOUT, metricsOf } from "./surface-tour.ts";

test("a node has the metrics of all releases", async () => {
  const today = await metricsOf(CHECKOUT);
  const lost = recordedReleases().flatMap((each) =>
    recordedSurface(each).lostIn(today, ["metric"]),
  );
  expect(lost).toEqual([]);
});
