import { expect, test } from "vitest";
import { serviceSpec } from "../../test/fixtures/cluster.ts";
import { bind } from "../../test/fixtures/host-paths.ts";
import { checkSpec } from "./check-task.ts";

test.each([
  ["/srv/{{.Node.Hostname}}/conf", 1],
  ["/srv/{{.Service.Labels.site}}/conf", 0],
  ['/srv/{{index .Service.Labels "site"}}/conf', 0],
])("a check has no labels, and looks for %s %i times", (path, count) => {
  const spec = serviceSpec("web", { labels: { site: "shop" }, volumes: [bind(`${path}:ro`)] });
  expect(checkSpec({ job: "j", slot: 1, spec }, () => undefined).volumes).toHaveLength(count);
});
