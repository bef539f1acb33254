import { readFileSync } from "node:fs";
import { afterAll, expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import { allBack, mirrored } from "../fixtures/databases/mirrors.ts";
import { Gitea } from "../fixtures/gitea.ts";
import { exitCodeOf, prepareLaptop, standIn, type } from "../fixtures/servers/reader.ts";
import { testLab } from "../fixtures/servers/test-lab.ts";
import { Inbox } from "../fixtures/shop/inbox.ts";
import { FLOATING } from "../fixtures/shop/open-shop.ts";
import { masked, patternOf, type Step, stepsOf } from "../fixtures/transcript.ts";
import { CLIENT, importImages } from "../fixtures/wordpress.ts";

// Covers: docs/start/from-compose cli/wait/take-over cli/commands/volumes/
// Covers: docs/guides/data cli/commands/jobs/git test/fixtures/gitea

/*
 * Follows the page with WordPress: runs its commands, makes its edits, and compares the outputs.
 * After each section, a visitor must find all that the site has confirmed. Only the public images
 * and what `inLab` replaces are not the reader's. At the end, the same site follows the recovery
 * from copies in docs/guides/data.md. The tests run in order.
 */

const PAGE = readFileSync(new URL("../../docs/start/from-compose.md", import.meta.url), "utf8");
const DATA_GUIDE = readFileSync(new URL("../../docs/guides/data.md", import.meta.url), "utf8");
const SLOW = { timeout: 600_000 };
const SOON = { timeout: 120_000, interval: 1_000 };
/** These commands show a state that the reader may have to wait for. */
const REPEATED = /^orch (?:status|domain ls|node ls|volume ls|job deployments)/;
/** This release starts, and has then destroyed what the earlier image would need. */
const HARMFUL_IMAGE = `FROM mariadb:10.11
  RUN echo 'TRUNCATE wordpress.wp_comments;' >/upgrade.sql; sed -i '$s|$| --init-file=/upgrade.sql|' /start`;

const lab = await testLab({ servers: 3 });
const { laptop } = lab;
const inbox = new Inbox(lab);
const unread = PAGE.split(/^## /m).filter((section) => /^\d/.test(section));
let url = "http://blog.example.com";
let gitea: Gitea;

/** Without a terminal, `orch git add` waits for its deploy key only if it has a `--timeout`. */
function inLab(text: string): string {
  return standIn(text)
    .replace(/(?<=origin )git@github\S+/, () => gitea.url("blog", "http"))
    .replace(/git@github\S+/, () => `${gitea.url("blog", "ssh")} --timeout 5m`)
    .replace("--agree-tos", "--internal-ca")
    .replace(/https:\/\/hooks\.slack\.com\S+/, `http://${laptop.host}:8080/ops`)
    .replace(/https:\/\/hc-ping\.com\S+/, `http://${laptop.host}:8080/pulse`);
}

async function perform(step: Step): Promise<void> {
  if (step.kind === "plug") {
    const server = lab.server(Number(step.machine.slice(1)));
    return step.isOn ? server.powerOn() : server.powerOff();
  }
  const { command, shown } = step;
  const running = lab.servers.filter(({ isOn }) => isOn).map(({ name }) => name);
  const check = async (): Promise<void> => {
    const { code, output } = await type(laptop, inLab(command));
    expect({ command, code, output: masked(output, running) }).toEqual({
      command,
      code: exitCodeOf(command, shown),
      output: expect.stringMatching(patternOf(masked(inLab(shown), running))),
    });
  };
  await (REPEATED.test(command) ? vi.waitFor(check, SOON) : check());
}

async function edit(diff: string): Promise<void> {
  const before = diff.replaceAll(/^\+.*\n/gm, "").replaceAll(/^./gm, "");
  const after = diff.replaceAll(/^-.*\n/gm, "").replaceAll(/^./gm, "");
  const file = `${await laptop.sh("cat blog/compose.yaml")}\n`;
  expect(file).toContain(before);
  await laptop.sh("cat >blog/compose.yaml", file.split(before).join(after));
}

type AfterStep = (step: Step) => Promise<void>;

/** Follows the page's next section. `afterStep` runs after each of its steps. */
async function follow(title: string, afterStep?: AfterStep): Promise<void> {
  const section = present(unread.shift(), "the page has another section");
  expect(section.split("\n")[0]).toContain(title);
  await followText(section, afterStep);
}

async function followText(section: string, afterStep?: AfterStep): Promise<void> {
  for (const [at, text] of section.split(/^```diff\n([^]*?)^```/m).entries()) {
    if (at % 2 === 1) await edit(text);
    for (const step of stepsOf(text)) {
      await perform(step);
      await afterStep?.(step);
    }
  }
}

function visitor(script: string): Promise<string> {
  return laptop.sh(`URL=${url}; export CURL_CA_BUNDLE=/root/root.crt; ${CLIENT}\n${script}`);
}

function pointDomainAt(host: string): Promise<string> {
  return laptop.sh(
    `sed -i /blog.example.com/d /etc/hosts; echo ${host} blog.example.com >>/etc/hosts`,
  );
}

/** Prints the comments and uploads that the site has confirmed, but does not show. */
const MISSING = `visit; get -L "$URL/?feed=comments-rss2" >feed
  while read word link; do
    grep -q $word feed || echo comment $word
    [ "$(get -L $link)" = $word ] || echo upload $word
  done <confirmed`;

/** The site serves at once, has lost nothing, and takes a new comment and upload. */
async function expectWorking(): Promise<void> {
  await visitor(`word=w$(date +%s%N); comment $word; link=$(upload $word)
    echo $word $link >>confirmed`);
  expect(await visitor(MISSING)).toBe("");
}

/** Waits until the database and the uploads have a current mirror, and returns their owners. */
async function owners(): Promise<readonly string[]> {
  const names = (await laptop.sh("orch volume ls --quiet")).split("\n");
  expect(names).toEqual(expect.arrayContaining(["blog_db_data", expect.stringMatching(/uploads/)]));
  const holders = await Promise.all(names.map((name) => mirrored(lab, encodeURIComponent(name))));
  return [...new Set(holders.map(({ owner }) => owner.name))];
}

/** Does what the reader does on the git host, once the host has refused the cluster. */
async function addDeployKey(): Promise<void> {
  await expect.poll(() => laptop.sh("orch git ls --json"), SOON).toContain("Permission denied");
  const printKey = `orch git add blog ${gitea.url("blog", "ssh")} --no-wait --quiet`;
  await gitea.addKey("blog", await laptop.sh(printKey));
}

const timeZone = () => laptop.sh("orch exec blog.wordpress printenv TZ");

afterAll(() => inbox.close());

test("the site runs under Compose, without a health check", SLOW, async () => {
  const one = lab.server(1);
  const [, compose] = /```yaml\n([^]*?)```/.exec(PAGE) ?? [];
  expect(compose).not.toContain("healthcheck");
  await Promise.all([prepareLaptop(lab), importImages(one), inbox.started()]);
  await one.sh(
    `mkdir -p blog/uploads; cd blog; chown www-data: uploads; cat >compose.yaml
    printf 'MARIADB_USER=wordpress\\nMARIADB_PASSWORD=wordpress\\n' >.env; docker compose up -d`,
    compose,
  );
  await one.sh("docker build --quiet --tag mariadb:11.4 -", HARMFUL_IMAGE);
  await pointDomainAt(one.host);
  await vi.waitFor(() => visitor("install_site"), SOON);
  await expectWorking();
});

test("the site moves from Compose with its unchanged file", SLOW, async () => {
  await follow("Install");
  await expectWorking();
  await follow("Take the site over");
  await expectWorking();
  expect(await lab.server(1).sh("docker compose ls --all --quiet")).toBe("");
});

test("it gets HTTPS, and its old links still work", SLOW, async () => {
  await follow("HTTPS");
  await laptop.sh("orch cert ca >root.crt");
  expect(await visitor("get -o /dev/null -w '%{redirect_url}' $URL")).toMatch(/^https:/);
  url = "https://blog.example.com";
  await expectWorking();
});

test("each of three servers answers, and all data has a mirror", SLOW, async () => {
  await follow("two servers and a mirror");
  expect(await owners()).toEqual(["s1"]);
  for (const { host } of [...lab.servers, FLOATING]) {
    await pointDomainAt(host);
    expect(await visitor(MISSING)).toBe("");
  }
});

test("a backup is proven, and messages arrive", SLOW, async () => {
  await follow("backup");
  await follow("messages");
  await expectWorking();
  expect(await inbox.messages()).toMatchObject([{ title: expect.stringMatching(/test/i) }]);
  expect(await inbox.heartbeats()).toBeGreaterThan(0);
});

test("a release that destroys data is undone", SLOW, async () => {
  const missing: string[] = [];
  await follow("Undo", async () => void missing.push(await visitor(MISSING)));
  expect(missing).toEqual([expect.stringContaining("comment"), ""]);
  await expectWorking();
});

test("a push is deployed, with the passwords that only the cluster has", SLOW, async () => {
  await laptop.install("git");
  await laptop.sh(`git config --global user.name owner
    git config --global user.email owner@example.com`);
  gitea = await Gitea.start(laptop);
  await gitea.create("blog");
  await Promise.all([follow("Push to deploy"), addDeployKey()]);
  expect(await laptop.sh("git -C blog ls-files")).toBe(".gitignore\ncompose.yaml");
  expect(await timeZone()).toBe("Europe/Berlin");
  await expectWorking();
});

test("the site outlives its server without a command, and the owner hears", SLOW, async () => {
  expect(await owners()).toEqual(["s1"]);
  // A mirror promises only flushed writes, and WordPress does not flush an upload.
  await lab.server(1).sh("sync");
  await follow("server dies", async (step) => {
    if (step.kind !== "plug" || step.isOn) return;
    await vi.waitFor(() => visitor("visit"), SOON);
    await expectWorking();
    await inbox.hear("problems", "node-down");
  });
  await expectWorking();
  expect(unread).toEqual([]);
});

test("a push is deployed on the data's new server too", SLOW, async () => {
  await laptop.sh(
    "cd blog; sed -i s/Berlin/Paris/ compose.yaml; git commit -qam Move; git push -q",
  );
  await laptop.sh("orch git deploy blog");
  await expect.poll(timeZone, SOON).toBe("Europe/Paris");
  await expectWorking();
});

test("with copies in place of the mirror, the owner brings the site back", SLOW, async () => {
  await Promise.all([allBack(lab), inbox.hear("resolved", "node-down")]);
  // The feed that `MISSING` reads has only ten comments by default, and the site has ten by now.
  await laptop.sh(`orch exec blog.db mariadb -uwordpress -pwordpress wordpress \\
    -e "UPDATE wp_options SET option_value = 50 WHERE option_name = 'posts_per_rss'"`);
  await laptop.sh("orch volume move blog_db_data s1");
  await laptop.sh(`cd blog; sed -i 's/mirror: true/copies: 1, every: 5m/' compose.yaml
    orch run --name blog`);
  await expect.poll(() => laptop.sh("orch volume ls"), SOON).not.toContain("MIRROR");
  await expectWorking();
  const section = DATA_GUIDE.split(/^#+ /m).find((each) => each.startsWith("Rehearse a recovery"));
  await followText(present(section, "the guide has a rehearsal"), async (step) => {
    if (step.kind === "plug" && !step.isOn) await inbox.hear("problems", "node-down");
    if (step.kind === "command" && step.command.includes("recover blog:")) await expectWorking();
  });
  await expectWorking();
});
