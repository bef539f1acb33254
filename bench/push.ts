import { parseArgs } from "node:util";
import { Gitea } from "../test/fixtures/gitea.ts";
import { bound } from "../test/fixtures/process-cluster.ts";
import { Lab } from "../test/fixtures/servers/lab.ts";
import { importBaseImage } from "../test/fixtures/shop/images.ts";
import { Operator } from "../test/fixtures/shop/operator.ts";
import { DOMAIN, isConfirmed, Visitors } from "../test/fixtures/shop/visitors.ts";
import { count, refuse } from "./arguments.ts";
import { quantile } from "./consensus/numbers.ts";
import { say } from "./runtime/machine.ts";

/**
 * The time from `git push` to the shop's first new page, beside `orch run`, on three servers with
 * the installed package, a Gitea and its webhook. Needs root. Exits with 1 if a goal is missed.
 *
 *     npm run bench:push -- [--rounds 5]
 */
const LIMIT_MS = 1_800_000;
const GOAL_S = 3;

const { values } = parseArgs({ options: { rounds: { type: "string", default: "5" } } });
const rounds = count(values.rounds, "--rounds");
if (rounds === 0) refuse("--rounds must be at least 1");
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts servers");
bound(LIMIT_MS);

const lab = await Lab.start({ servers: 3 });
const visitors = new Visitors(lab.laptop, lab.servers);

/** Returns the median of the seconds from `command` to the first new page. */
async function measure(operator: Operator, command: string): Promise<number> {
  const page = `curl -s --cacert /root/root.crt --resolve ${DOMAIN}:443:${lab.server(2).host} https://${DOMAIN}`;
  const times: number[] = [];
  const visits = await visitors.during(async () => {
    for (let round = 0; round < rounds; round++) {
      const text = crypto.randomUUID();
      const said = await operator.sh(`echo 'PAGE = "${text}"' >>app/web.py; git commit -qam ${text}
        begin=$(date +%s%3N); ${command} >/dev/null 2>&1 &
        until ${page} | grep -q ${text}; do sleep 0.1; done; echo $(($(date +%s%3N) - begin))
        wait $!; until orch job deployments shop 2>&1 | grep -q "deployed.*${text}"; do sleep 1; done`);
      times.push(Number(said) / 1_000);
    }
  });
  const [median, failed] = [quantile(times, 0.5), visits.filter((each) => !isConfirmed(each))];
  say(
    `${command}: ${median} s (${times.join(", ")}); ${failed.length} of ${visits.length} requests failed`,
  );
  if (failed.length > 0) process.exitCode = 1;
  return median;
}

try {
  const [operator] = await Promise.all([Operator.arrive(lab), ...lab.servers.map(importBaseImage)]);
  const gitea = await Gitea.start(lab.laptop);
  await gitea.create("shop");
  await operator.sh(`orch node add root@s1 root@s2 root@s3; orch ingress enable --install --internal-ca
    orch cert ca >/root/root.crt; orch run`);
  await visitors.during(() => visitors.served());
  const direct = await measure(operator, "orch run");
  await lab.laptop.sh("cat >token", await gitea.newToken());
  const url = gitea.url("shop", "http");
  const added =
    await operator.sh(`git branch -M main; git remote add origin ${url}; git push -qu origin main
    orch git add shop ${url} --git-token-file ~/token --env-file .env --yes`);
  await gitea.addHook("shop", added, lab.server(3));
  const moreS = (await measure(operator, "git push")) - direct;
  say(
    `${moreS <= GOAL_S ? "met" : "MISSED"}: a push takes at most ${GOAL_S} s more (${moreS.toFixed(1)} s)`,
  );
  if (moreS > GOAL_S) process.exitCode = 1;
} catch (error) {
  say(await lab.logs());
  throw error;
} finally {
  await lab.stop();
}
