import { beforeAll, expect, test } from "vitest";
import type { DeploymentEntry, RepositoryView } from "../../contract/git.ts";
import { present } from "../../lib/assert.ts";
import { Gitea } from "../fixtures/gitea.ts";
import { importBaseImage } from "../fixtures/shop/images.ts";
import { testShop } from "../fixtures/shop/test-shop.ts";
import { DOMAIN, isConfirmed, Visitors } from "../fixtures/shop/visitors.ts";

// Covers: cli/runner/ node/features/git/ node/features/pushes/ node/features/runner/
// Covers: node/api/variables/ state/git/ state/apply/git/ state/schemas/git/ test/fixtures/gitea
// Alone: an order waits 3 s for the database, which a starved server pauses longer for a snapshot.

/* The shop follows its repository on a real Gitea. The tests run in order. */

const { lab, operator } = await testShop();
const { laptop } = lab;
const visitors = new Visitors(laptop, lab.servers);
const SLOW = { timeout: 500_000 };
const SOON = { timeout: 180_000, interval: 500 };
const PREVIEW = "shop-try-id-b";
let gitea: Gitea;
let revokeKey: () => Promise<unknown>;
let added: string;

const json = async <Answer>(line: string): Promise<Answer> =>
  JSON.parse(await laptop.sh(`orch ${line} --json`));

async function last(job = "shop") {
  return (await json<DeploymentEntry[]>("job deployments")).find((each) => each.job === job);
}

function push(script: string, subject: string, flags = ""): Promise<string> {
  return operator.sh(
    `${script}; git add -A; git commit -qm '${subject}'; git push -q ${flags} origin HEAD`,
  );
}

function pushPage(text: string, flags = ""): Promise<string> {
  return push(`echo 'PAGE = "${text}"' >>app/web.py`, text, flags);
}

async function untilIt(subject: string, status: DeploymentEntry["status"], job = "shop") {
  await expect.poll(() => last(job), SOON).toMatchObject({ subject, status });
}

function curl(domain: string, path: string, flags = ""): Promise<string> {
  const address = `--resolve ${domain}:443:${lab.server(2).host} https://${domain}${path}`;
  return laptop.sh(`curl -sS --cacert /root/root.crt ${flags} ${address}`);
}

const status = (job: string, header: string) =>
  curl(DOMAIN, `/.well-known/orch/git/${job}`, `-o /dev/null -w %{http_code} -d {} -H '${header}'`);

const kill = (name: string | undefined) =>
  present(
    lab.servers.find((each) => each.name === name),
    "it is a server",
  ).sh("systemctl kill --kill-whom main --signal KILL orch");

async function expectServed(work: () => Promise<unknown>) {
  expect((await visitors.during(work)).filter((visit) => !isConfirmed(visit))).toEqual([]);
}

beforeAll(async () => {
  [gitea] = await Promise.all([Gitea.start(laptop), ...lab.servers.map(importBaseImage)]);
  await gitea.create("shop");
  await operator.sh(`git branch -M main; git remote add origin ${gitea.url("shop", "http")}
    git push -q origin main; orch image push postgres:17
    printf 'DOMAIN=unused.test\\nDB_PASSWORD=of-previews\\n' >~/preview.env
    orch ingress enable --internal-ca; orch cert ca >/root/root.crt`);
}, SLOW.timeout);

test(
  "a repository is deployed once its host has the key, with the grants that were shown",
  SLOW,
  async () => {
    const add = `orch git add shop ${gitea.url("shop", "ssh")} --previews 'try/*' --preview-domain pv.test`;
    const refused = await laptop.attempt(
      `cd shop; ${add} --env-file .env --preview-env-file ~/preview.env`,
    );
    expect([refused.code, refused.stderr]).toEqual([
      1,
      expect.stringContaining("Permission denied"),
    ]);
    revokeKey = await gitea.addKey("shop", refused.stdout);
    const unasked = await laptop.attempt(add);
    expect([unasked.code, unasked.stderr]).toEqual([
      64,
      expect.stringContaining(`domain=${DOMAIN}`),
    ]);
    added = await operator.sh(`rm .env; ${add} --yes`);
    await gitea.addHook("shop", added, lab.server(3));
    await expectServed(() => visitors.served());
  },
);

test("of ten pushes and a force push the last one wins, and no request fails", SLOW, async () => {
  await expectServed(async () => {
    for (let nth = 1; nth <= 10; nth++) await pushPage(`push ${nth}`);
    await operator.sh("git reset -q --hard HEAD~3");
    await pushPage("forced", "--force");
    await untilIt("forced", "deployed");
  });
  expect(await curl(DOMAIN, "/")).toBe("forced");
});

test("a broken commit changes nothing or goes back, and its author reads why", SLOW, async () => {
  await expectServed(async () => {
    await push(
      "git tag good; echo 'RUN echo no such package; false' >>app/Dockerfile",
      "bad build",
    );
    await untilIt("bad build", "failed");
    expect(await operator.sh("orch git log shop")).toContain("no such package");
    await push(
      "git read-tree -u --reset good; ln -s /var/lib/orch/sealing.key key; sed -i 's#{ environment: DB_PASSWORD }#{ file: key }#' compose.yaml",
      "spy",
    );
    await untilIt("spy", "failed");
    expect((await last())?.cause).toContain("outside the repository");
    await push(
      "git read-tree -u --reset good; sed -i '1i raise ImportError(\"no_such_module at shop.test\")' app/web.py",
      "bad start",
    );
    const failed = {
      subject: "bad start",
      status: "failed",
      cause: expect.stringContaining("web"),
    };
    await expect.poll(() => json("git log shop"), SOON).toMatchObject(failed);
  });
  expect(await curl(DOMAIN, "/")).toBe("forced");
  expect(await operator.sh("orch git log shop")).toContain("no_such_module at (hidden)");
  await operator.sh("git read-tree -u --reset good");
});

test("forged and repeated webhooks deploy nothing", SLOW, async () => {
  const before = await json("job deployments shop");
  const [, secret] = /Secret: (\S+)/.exec(added) ?? [];
  expect(await status("shop", "x-hub-signature-256: sha256=00")).toBe("403");
  expect(await status("blog", `x-gitlab-token: ${secret}`)).toBe("403");
  for (const _ of [1, 2, 3]) expect(await status("shop", `x-gitlab-token: ${secret}`)).toBe("202");
  expect(await json("job deployments shop")).toEqual(before);
});

test("a commit outlasts the death of its builder and of the manager", SLOW, async () => {
  await push("echo 'RUN sleep 6' >>app/Dockerfile; echo 'PAGE = \"slow\"' >>app/web.py", "slow");
  const building = { status: "building" };
  await expect.poll(() => last(), SOON).toMatchObject(building);
  const first = (await last())?.cause;
  await kill(first?.replace("on ", ""));
  await expect
    .poll(() => last().catch(() => null), SOON)
    .toMatchObject({ ...building, cause: expect.not.stringContaining(first ?? "") });
  const nodes = await json<{ name: string; manager: boolean }[]>("node ls");
  await kill(nodes.find(({ manager }) => manager)?.name);
  await expect
    .poll(() => last().catch(() => null), SOON)
    .toMatchObject({ subject: "slow", status: "deployed" });
  expect(await curl(DOMAIN, "/")).toBe("slow");
  expect(await json("token ls")).toEqual([]);
});

test("a preview has its own data and variables, and goes with its branch", SLOW, async () => {
  await operator.sh("git checkout -qb 'try/$(id)<b>'");
  await pushPage("preview");
  await untilIt("preview", "deployed", PREVIEW);
  await expect.poll(() => curl("try-id-b.pv.test", "/orders").catch(String), SOON).toBe("[]");
  const password = `orch exec ${PREVIEW}.db cat /run/secrets/db_password`;
  expect(await laptop.sh(password)).toBe("of-previews");
  expect(await curl(DOMAIN, "/")).toBe("slow");

  await gitea.freeze();
  await expect
    .poll(() => laptop.attempt("orch status -q"), SOON)
    .toMatchObject({ stdout: expect.stringContaining("git-failing") });
  expect(await curl("try-id-b.pv.test", "/")).toBe("preview");
  await gitea.resume();

  await operator.sh("git push -q origin --delete 'try/$(id)<b>'; git checkout -q main");
  const traces = async () => {
    const lists = lab.servers.map((each) => each.sh("docker volume ls -q; docker ps -a"));
    return [await laptop.sh("orch job ls -q"), ...(await Promise.all(lists))].join();
  };
  await expect.poll(traces, SOON).not.toContain(PREVIEW);
  expect(await visitors.audit()).toEqual({ lost: [], doubled: [], damaged: [] });
});

test("a revoked key is reported, and a token takes its place", SLOW, async () => {
  await revokeKey();
  await laptop.sh("orch git deploy shop --no-wait");
  const problem = async () => (await json<RepositoryView[]>("git ls"))[0]?.problem;
  await expect.poll(problem, SOON).toContain("Permission denied");
  await laptop.sh(
    `orch git add shop ${gitea.url("shop", "http")} --git-token-file - --yes`,
    await gitea.newToken(),
  );
  expect(await json("git ls")).toMatchObject([{ problem: null, previews: { pattern: "try/*" } }]);
});

test(
  "a laptop without Docker builds on a node, within limits, if its token may",
  SLOW,
  async () => {
    await laptop.sh(`mkdir tool; cd tool; echo hush >ignored; echo ignored >.dockerignore
    printf 'FROM debian:13-slim\\nCOPY . /app\\nRUN cat /proc/self/cgroup\\n' >Dockerfile
    echo '{"services": {"ls": {"build": ".", "command": "ls -A /app", "restart": "no"}}}' >compose.yaml`);
    const run = (grants: string) =>
      laptop.attempt(`cd tool; token=$(orch token create t${grants.length} --role deploy --job tool ${grants})
      DOCKER_HOST=unix:///none ORCH_TOKEN=$token orch run --build-on s3`);
    expect(await run("")).toMatchObject({
      code: 77,
      stderr: expect.stringContaining("grant build"),
    });
    expect(await run("--allow build")).toMatchObject({
      code: 77,
      stderr: expect.stringContaining("grant image=debian"),
    });
    expect(await run("--allow build --allow image=debian")).toMatchObject({
      code: 0,
      stderr: expect.stringContaining("/orch-build/"),
    });
    const listed = await laptop.sh("orch logs tool");
    expect([listed.includes("Dockerfile"), listed.includes("ignored")]).toEqual([true, false]);

    await lab.server(3).sh("docker tag debian:13-slim private:1");
    await laptop.sh(`printf 'ARG A=1\\nFROM \${A:+private}:1\\n' >tool/Dockerfile`);
    expect(await run("--allow=image=debian --allow=build --quiet")).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("denied by policy"),
    });
  },
);
