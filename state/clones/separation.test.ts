import { expect, test } from "vitest";
import { specOf } from "../../test/fixtures/clone-scenes.ts";
import { networksOfJob, portsOfJob } from "../indexes.ts";
import { jobSpecSchema } from "../schemas/jobs/job.ts";
import { dataNames } from "../tasks/volume.ts";
import { escapesOf } from "./escapes.ts";
import { separated, type Separation } from "./separation.ts";

const CLONE: Separation = { name: "k", of: "j", purpose: "clone", domain: null, without: [] };
const TOP = `
volumes:
  plain:
  named: { name: everywhere }
  foreign: { external: true }
  slots: { name: "db_{{.Task.Slot}}" }
  nfs: { driver_opts: { type: nfs, o: addr=10.0.0.1, device: ":/export" } }
  bound: { driver_opts: { type: none, o: bind, device: /srv/bound } }
networks:
  proxy: { external: true }
  lan: { name: lan, ipam: { config: [{ subnet: 172.30.0.0/24 }] } }`;

const jobWith = (keys: string, others = "") =>
  specOf("j", `services:\n  web: {image: web, ${keys}}\n${others}${TOP}`);

test.each([
  "volumes: ['plain:/a', 'named:/b', 'foreign:/c', 'slots:/d', 'nfs:/e', 'bound:/f']",
  "volumes: ['/srv/site:/a', '/srv/site/inner:/b', '/var/lib/orch-data/j/up:/c']",
  "volumes: ['/etc/localtime:/etc/localtime', '/srv/../srv/x/:/a']",
  "volumes: ['plain:/a', '/srv/logs:/b'], deploy: {mode: global}",
  "ports: ['80:80', '127.0.0.1:5432:5432'], container_name: web1, external_links: [db]",
  "networks: {proxy: {aliases: [site]}, lan: {ipv4_address: 172.30.0.9}}",
  "network_mode: bridge, logging: {driver: gelf}, mac_address: '02:00:00:00:00:01'",
  "labels: {traefik.enable: 'true'}, deploy: {labels: {caddy: a.test}}",
  "expose: [80], x-orch: {domain: [a.test, b.test], swarm_name: site}",
])("a clone shares nothing with an original that has %s", (keys) => {
  const original = jobWith(keys);
  const spec = separated(original, CLONE);
  expect(jobSpecSchema.safeParse(spec).error).toBeUndefined();
  expect(separated(spec, CLONE)).toEqual(spec);
  expect(spec.services.flatMap(escapesOf)).toEqual([]);
  expect(portsOfJob({ spec })).toEqual([]);
  const own = /^k_|^k:\/var\/lib\/orch-data\/k\//;
  const names = [...dataNames(spec), ...networksOfJob({ spec })];
  expect(names.filter((name) => !own.test(name))).toEqual([]);
  expect(JSON.stringify(spec)).not.toMatch(/traefik|caddy|\.test|"device"|gelf|"\/srv/);
  const mounts = spec.services.flatMap(({ volumes }) => volumes);
  const written = mounts.filter((each) => "readOnly" in each && !each.readOnly);
  expect(written).toHaveLength(dataNames(spec).size);
});

test.each([
  ["privileged: true", "privileged"],
  ["post_start: [{command: id, privileged: true}]", "privileged"],
  ["device_cgroup_rules: ['b *:* rwm']", "device_cgroup_rules"],
  ["network_mode: host", "network_mode host"],
  ["network_mode: 'container:db'", "container db"],
  ["volumes_from: ['container:db']", "container db"],
  ["pid: host", "pid host"],
  ["cap_add: [SYS_ADMIN]", "cap_add SYS_ADMIN"],
  ["devices: ['/dev/sda:/dev/sda']", "the device /dev/sda"],
  ["volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro']", "the mount /var/run/docker.sock"],
  ["volumes: ['/run/mysqld:/s:ro']", "the mount /run/mysqld"],
  ["volumes: ['/:/host:ro']", "the mount /"],
  ["volumes: ['/srv/db/db.sock:/s']", "the mount /srv/db/db.sock"],
])("%s cannot be isolated", (keys, escape) => {
  expect(separated(jobWith(keys), CLONE).services.flatMap(escapesOf)).toEqual([escape]);
});

test("a reader follows the writer of its path, and another read-only path stays", () => {
  const reader = "  cdn: {image: cdn, volumes: ['/srv/site/a:/a:ro', '/etc/ssl:/b:ro']}";
  const { services } = separated(jobWith("volumes: ['/srv/site:/a']", reader), CLONE);
  expect(services.find(({ name }) => name === "cdn")?.volumes).toMatchObject([
    { source: "/var/lib/orch-data/k/_root/srv/site/a", readOnly: true },
    { source: "/etc/ssl", readOnly: true },
  ]);
});

test("a read-only path that stays shows the clone's data inside it", () => {
  const reader = "  cdn: {image: cdn, volumes: ['/srv/site:/www:ro']}";
  const spec = separated(jobWith("volumes: ['/srv/site/run:/a']", reader), CLONE);
  expect(spec.services.find(({ name }) => name === "cdn")?.volumes).toMatchObject([
    { source: "/srv/site", target: "/www" },
    { source: "/var/lib/orch-data/k/_root/srv/site/run", target: "/www/run", readOnly: true },
  ]);
  expect(separated(spec, CLONE)).toEqual(spec);
});

test("the routes of the first domain keep their guards under the clone's domain", () => {
  const domains = `[{name: www.a.test, redirect: a.test}, a.test, {name: a.test/admin, allow: [10.0.0.0/8]}, b.test]`;
  const clone = { ...CLONE, domain: "k.test" };
  const spec = separated(jobWith(`expose: [80], x-orch: {domain: ${domains}}`), clone);
  expect(spec.services[0]?.routes).toEqual([
    { domain: "k.test", path: "/", port: 80 },
    { domain: "k.test", path: "/admin", port: 80, allow: ["10.0.0.0/8"] },
  ]);
  expect(separated(spec, clone)).toEqual(spec);
});

test("a service that is left out is no longer waited for", () => {
  const original = jobWith("depends_on: [proxy]", "  proxy: {image: proxy}");
  const { services } = separated(original, { ...CLONE, without: ["proxy"] });
  expect(services).toMatchObject([{ name: "web", dependsOn: [] }]);
});

test("a new name changes only the job's home", () => {
  const keys = "ports: ['80:80'], volumes: ['named:/a', '/srv/x:/b', '/var/lib/orch-data/j/up:/c']";
  expect(separated(jobWith(keys), { ...CLONE, purpose: "rename" })).toEqual({
    ...jobWith(keys.replace("data/j", "data/k")),
    name: "k",
  });
});
