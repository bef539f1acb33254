import { expect, test } from "vitest";
import type { JobSubmission } from "../../../contract/jobs/submission.ts";
import { idOf, jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { composeContainer, observed } from "../../../test/fixtures/take-over.ts";
import { type ComposeSearch, searchCompose } from "./compose-search.ts";

const COUNTS = { wait: 0, stop: 0, restart: 0, place: 0 };

/** The nodes are a, b and the worker w. Those in `holders` have a volume of the project. */
function search(
  holders: string,
  wish: JobSubmission,
  { silent = "", down = "", project = "j", asked = new Array<string>(), answer = {} } = {},
): Promise<ComposeSearch> {
  const nodes = ["a", "b", "w"].map((name) => ({
    id: idOf(name),
    name,
    isReady: name !== down,
    isWorker: name === "w",
    names: holders.includes(name) ? [project] : [],
    hasVolume: false,
  }));
  const answers = nodes
    .filter(({ name }) => name !== silent && name !== down)
    .map(
      ({ id, name }) =>
        [
          id,
          {
            containers: [],
            volumes: holders.includes(name) && project === "j" ? ["j_db"] : [],
            ...(holders.includes(name) && answer),
          },
        ] as const,
    );
  const plan = { changed: true, steps: [], counts: COUNTS };
  return searchCompose(
    jobPut("j", serviceSpec("db", { command: null })),
    wish,
    {
      token: null,
      left: () => 1_000,
      read: async ({ kind }) => ({ body: kind === "job-plan" ? plan : nodes, headers: {} }),
      inspector: {
        lookForCompose: async (chosen) => {
          asked.push(...chosen.map(({ name }) => name));
          return new Map(answers);
        },
      },
    },
    { featureLevel: 5, contents: [] },
  );
}

test("a worker's project causes only a warning, and is taken over only by its name", async () => {
  expect(await search("w", {})).toEqual({
    found: {},
    pinned: [],
    ports: [],
    warnings: [expect.objectContaining({ hint: expect.stringContaining("--from w") })],
  });
  await expect(search("w", { takeOver: {} })).rejects.toThrow("is on w");
  const chosen = async (takeOver: object): Promise<unknown> =>
    (await search("aw", { takeOver })).found.compose?.projects.map(({ node }) => node);
  expect([await chosen({}), await chosen({ node: "w" })]).toEqual([[idOf("a")], [idOf("w")]]);
});

test("a take-over needs exactly one project", async () => {
  await expect(search("ab", { takeOver: {} })).rejects.toThrow("is on a and b");
  await expect(search("", { takeOver: {} }, { silent: "b" })).rejects.toThrow(
    "b could not be asked",
  );
});

test("a silent node is named, and --ignore-compose asks nobody", async () => {
  expect((await search("b", {}, { silent: "b" })).warnings).toHaveLength(1);
  expect((await search("b", {}, { down: "b" })).warnings).toHaveLength(1);
  expect((await search("a", { ignoreCompose: true })).found).toEqual({});
});

test("a new job waits for no node that has reported nothing of its name", async () => {
  const asked: string[] = [];
  const { warnings } = await search("a", {}, { silent: "b", asked });
  expect([asked, warnings]).toEqual([["a"], []]);
});

test("a project with another name in a folder of the job's name is named", async () => {
  const hint = expect.stringContaining("--name prod --take-over");
  expect((await search("a", {}, { project: "prod" })).warnings).toMatchObject([{ hint }]);
  await expect(search("a", { takeOver: {} }, { project: "prod" })).rejects.toMatchObject({
    fault: { hint },
  });
});

test("a refusal names Compose's files, and no observation enters the command", async () => {
  const source = { folder: "/j", composeFiles: ["/j/a.yaml", "/j/b.yaml"], envFiles: [] };
  const takeOver = (container: object): Promise<ComposeSearch> => {
    const observation = { source, containers: [container] };
    return search(
      "a",
      { takeOver: {} },
      { answer: { containers: [composeContainer()], observation } },
    );
  };
  const config = { ...observed().config, environment: { SECRET: "real" } };
  await expect(takeOver(observed({ config }))).rejects.toMatchObject({
    fault: {
      message: expect.stringMatching(/in the variable SECRET$/),
      hint: expect.stringMatching(/a.yaml and .j.b.yaml on a, which `orch job fetch j`/),
    },
  });
  const { found } = await takeOver(observed({ config, image: config }));
  expect(found.compose?.projects).toHaveLength(1);
  expect(JSON.stringify(found)).not.toContain("SECRET");
});
