import { readFileSync } from "node:fs";
import { afterAll, expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import { exitCodeOf, prepareLaptop, standIn, type } from "../fixtures/servers/reader.ts";
import { testLab } from "../fixtures/servers/test-lab.ts";
import { Inbox } from "../fixtures/shop/inbox.ts";
import { FLOATING } from "../fixtures/shop/open-shop.ts";
import { masked, patternOf, type Step, stepsOf } from "../fixtures/transcript.ts";
import { CLIENT, importImages } from "../fixtures/wordpress.ts";

// Covers: docs/start/from-compose cli/wait/take-over cli/commands/volumes/

/*
 * Follows the page with WordPress: runs its commands, makes its edits, and compares the outputs.
 * After each section, a visitor must find all that the site has confirmed. Only the public images
 * and what `inLab` replaces are not the reader's. The tests run in order.
 */

const PAGE = readFileSync(new URL("../../docs/start/from-compose.md", import.meta.url), "utf8");
const SLOW = { timeout: 600_000 };
const SOON = { timeout: 120_000, interval: 1_000 };
/** These commands show a state that the reader may have to wait for. */
const REPEATED = /^orch (?:status|domain ls|node ls)/;
/** This release starts, and has then destroyed what the earlier image would need. */
const HARMFUL_IMAGE = `FROM mariadb:10.11
  RUN echo 'TRUNCATE wordpress.wp_comments;' >/upgrade.sql; sed -i '$s|$| --init-file=/upgrade.sql|' /start`;

const lab = await testLab({ servers: 3 });
const { laptop } = lab;
const inbox = new Inbox(lab);
const unread = PAGE.split(/^## /m).filter((section) => /^\d/.test(section));
let url = "http://blog.example.com";

function inLab(text: string): string {
  return standIn(text)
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

/** Follows the page's next section. `afterStep` runs after each of its steps. */
async function follow(title: string, afterStep?: (step: Step) => Promise<void>): Promise<void> {
  const section = present(unread.shift(), "the page has another section");
  expect(section.split("\n")[0]).toContain(title);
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

test("each of three servers answers", SLOW, async () => {
  await follow("two servers");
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

test("the owner hears of a dead server, and brings the site back", SLOW, async () => {
  await follow("server dies", async (step) => {
    if (step.kind === "plug" && !step.isOn) await inbox.hear("problems", "node-down");
    if (step.kind === "command" && step.command.includes("recover blog:")) await expectWorking();
  });
  await expectWorking();
  expect(unread).toEqual([]);
});
