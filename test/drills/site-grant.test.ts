import { afterAll, beforeAll, expect, test } from "vitest";
import { IMAGE, on, server } from "../fixtures/machine-image.ts";
import { Laptop } from "../fixtures/sshd.ts";
import { testMachines } from "../fixtures/test-machines.ts";
import { need } from "../needs/need.ts";

// Covers: state/jobs/home runtime/data/confined state/apply/data/job-backup
// Covers: node/features/ingress/traffic/own-requests

/* A pipeline with the grant `site` looks after a blog. The tests run in order. */

const machines = testMachines(2);
const [one, two, client] = [machines.at(1), machines.at(2), machines.client];
const WAIT = { timeout: 60_000, interval: 250 };
const LONG = 180_000;
const DOMAIN = "sites.example.com";
const HOME = "/var/lib/orch-data/blog";
/** A folder of the first machine, which no task must see. */
const OUTSIDE = "/var/lib/outside";
const WEB = server(one, {
  expose: ["80"],
  deploy: { ...on(one), update_config: { monitor: "100ms" } },
  "x-orch": { domain: `${DOMAIN}/blog` },
});
let laptop: Laptop;
let host: string;

beforeAll(async () => {
  need("haproxy", "openssl", "restic", "rsync");
  laptop = new Laptop();
  await machines.start();
  for (const machine of machines.all) await machine.sh("mount -t tmpfs tmpfs /var/lib");
  await machines.form(2);
  host = `ssh://${(await laptop.startSshd({ machine: one })).address()}${one.folder}/orch`;
  await one.sh(`mkdir ${OUTSIDE}; echo private >${OUTSIDE}/file; echo hush >password
    orch ingress enable --internal-ca
    orch backup add far ${one.folder}/far --password-file password --every never`);
  await client.sh(`mkdir -p /run/blog/uploads; cd /run/blog; echo logo >uploads/logo
    git init -q; git add uploads`);
}, LONG);

afterAll(() => laptop.stop());

/** Returns the exit code and all output. The project is in a folder that no node sees. */
async function as(token: "site" | "old", script: string, input = ""): Promise<string> {
  const variables = `${laptop.exports}export ORCH_HOST=${host} ORCH_TOKEN=$(cat /run/${token})`;
  const { code, stdout } = await client.attempt(
    `${variables}; cd /run/blog; exec 2>&1; ${script}`,
    input,
  );
  process.stdout.write(`${token}$ ${script}\n${stdout}[exit ${code}]\n`);
  return `${code}: ${stdout}`;
}

function deploy(token: "site" | "old", volumes: readonly string[], more = {}): Promise<string> {
  const compose = { name: "blog", services: { web: { ...WEB, volumes, ...more } } };
  return as(token, "cat >compose.yaml; orch run --timeout 60s", JSON.stringify(compose));
}

function visit(path: string): Promise<string> {
  const to = `--resolve ${DOMAIN}:443:${one.host} https://${DOMAIN}${path}`;
  return client.sh(`curl -ks -m 10 ${to} || true`);
}

const MOUNTS = ["./uploads:/www/blog", "/etc/localtime:/etc/localtime:ro"];

test(
  "only the token with the grant deploys a folder with its first content",
  async () => {
    const create = `orch token create --role deploy --job 'blog*' --allow domain=${DOMAIN} --allow image=${IMAGE.split(":")[0]}`;
    const made = await one.attempt(`${create} old`);
    expect(made.stderr).toContain("has no --api-tls");
    await client.sh("cat >/run/old", made.stdout);
    await client.sh("cat >/run/site", await one.sh(`${create} --allow site -q site`));
    expect(await deploy("old", MOUNTS)).toMatch(/^77: .*`--allow site`/s);
    expect(await deploy("site", MOUNTS)).toMatch(/^0: /);
    await expect.poll(() => visit("/blog/logo"), WAIT).toBe("logo");
  },
  LONG,
);

test(
  "it reads only its own requests for a domain that it shares",
  async () => {
    await one.run("shop", { services: { web: { ...WEB, "x-orch": { domain: DOMAIN } } } });
    for (const path of ["/cart", "/blog/last"]) await visit(path);
    await expect.poll(() => one.sh("orch domain logs"), WAIT).toMatch(/\/cart.*\/blog\/last/s);
    const said = await as("site", `orch domain logs ${DOMAIN}`);
    expect(said).toMatch(/^0: .*\/blog\/logo.*\/blog\/last/s);
    expect(said).not.toMatch(/cart|shop/);
    expect(await as("old", "orch domain logs")).toMatch(/^77: .*--allow site/s);
  },
  LONG,
);

test(
  "it copies and backs up its data, and returns to a snapshot",
  async () => {
    for (const command of ["orch volume copy blog:./uploads", "orch backup run --job blog"]) {
      expect(await as("old", command)).toMatch(/^77: .*--allow site/s);
      expect(await as("site", command)).toMatch(/^0: .*(?:Copied|Saved) blog:\.\/uploads to/s);
    }
    expect(await as("site", "orch backup run")).toMatch(/^77: /);
    expect(await as("site", "orch snapshot create blog")).toMatch(/^0: /);
    const id = (await one.sh("orch snapshot ls blog -q")).trim();
    await as("site", "orch exec blog.web rm /www/blog/logo");
    expect(await as("site", `orch snapshot restore blog ${id} --yes`)).toMatch(/^0: /);
    await expect.poll(() => visit("/blog/logo"), WAIT).toBe("logo");
    await as("site", "orch exec blog.web rm /www/blog/logo");
    await one.sh("orch volume restore blog:./uploads --yes");
    await expect.poll(() => visit("/blog/logo"), WAIT).toBe("logo");
  },
  LONG,
);

test(
  "it clones its job, tries a release on the clone, and deletes that",
  async () => {
    expect(await as("site", "orch job clone blog stage")).toMatch(/^77: /);
    expect(await as("site", "orch job clone blog blog-stage")).toMatch(/^0: /);
    const release = 'sed -i \'s/"expose"/"environment":["A=new"],&/\' compose.yaml';
    expect(await as("site", `${release}; orch run --name blog-stage`)).toMatch(/^0: /);
    const look = "orch exec blog-stage.web sh -c 'echo $A; cat /www/blog/logo; rm /www/blog/logo'";
    expect(await as("site", look)).toBe("0: new\nlogo\n");
    expect(await as("site", "orch down -v blog-stage --yes")).toMatch(/^0: /);
    expect(await one.sh(`find ${HOME}* -type f`)).toBe(`${HOME}/uploads/logo`);
    expect(await visit("/blog/logo")).toBe("logo");
  },
  LONG,
);

test(
  "an admin's link to another disk still works, also after the token has added a folder",
  async () => {
    await one.sh(`mkdir /var/lib/disk ${HOME}-old; ln -s /var/lib/disk ${HOME}-old/big
    echo old >/var/lib/disk/file`);
    const web = { ...WEB, "x-orch": {}, volumes: [`${HOME}-old/big:/big`] };
    await one.run("blog-old", { services: { web } });
    const volumes = [...web.volumes, "./new:/new"];
    const next = JSON.stringify({ name: "blog-old", services: { web: { ...web, volumes } } });
    const run = "cat >old.yaml; orch run -f old.yaml --name blog-old";
    expect(await as("site", run, next)).toMatch(/^0: /);
    expect(await as("site", "orch exec blog-old.web cat /big/file")).toBe("0: old\n");
  },
  LONG,
);

test(
  "a link that a task has left is followed neither at once nor later",
  async () => {
    expect(await as("site", `orch exec blog.web ln -s ${OUTSIDE} /www/blog/out`)).toBe("0: ");
    const inner = [`${HOME}/uploads/out:/www/blog`];
    expect(await deploy("site", inner)).toMatch(/^77: .*could leave a link/s);
    for (const mounts of [inner, [`${HOME}/uploads/out/new:/www/blog`]]) {
      expect(await as("site", "orch down")).toMatch(/^0: /);
      expect(await deploy("site", mounts)).toMatch(/^1: .*uploads\/out is a symbolic link/s);
      expect(await visit("/blog/file")).not.toContain("private");
    }
    await one.sh(
      `orch cluster backup saved --plain; orch down blog --yes; orch cluster restore saved || :`,
    );
    await expect.poll(() => one.sh("orch ps blog"), WAIT).toContain("is a symbolic link");
    expect(await one.sh(`ls ${OUTSIDE}`)).toBe("file");
  },
  LONG,
);

test(
  "a container that exists is checked again before it restarts",
  async () => {
    await as("site", "orch down");
    expect(await deploy("site", ["./pages:/www/blog"])).toMatch(/^0: /);
    await one.sh(`rmdir ${HOME}/pages; ln -s ${OUTSIDE} ${HOME}/pages
    docker kill $(docker ps -qf name=blog)`);
    await expect.poll(() => one.sh("orch ps blog"), WAIT).toContain("is a symbolic link");
    expect(await visit("/blog/file")).not.toContain("private");
  },
  LONG,
);

test(
  "the node of a copy has the image before an automatic recovery needs it",
  async () => {
    await one.sh(`docker commit $(docker create ${IMAGE} true) db:1`);
    const db = { image: "db:1", command: "sleep 900", stop_signal: "SIGKILL", volumes: ["db:/db"] };
    const data = { copies: 1, every: "10s", recover: { max_age: "1h" } };
    await one.sh("orch node cordon m2");
    await one.run("bank", {
      services: { db },
      volumes: { db: {} },
      "x-orch": { partition: "at-most-one", data },
    });
    await one.sh("orch node uncordon m2");
    await expect.poll(() => two.sh("docker images"), WAIT).toContain("orch.invalid/db");
  },
  LONG,
);
