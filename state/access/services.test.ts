import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { clusterWith, KEYS } from "../../test/fixtures/every-key.ts";
import { Neighbours } from "./neighbours.ts";
import { serviceNeeds } from "./services.ts";

/** The grants that each service needs. `keys` are those of the service `web`. */
function grantsWith(keys: readonly string[]): ReadonlyMap<string, string> {
  const { state } = clusterWith(keys, "text");
  const neighbours = new Neighbours(state, { jobs: ["a"] }, "a");
  return new Map(
    present(state.jobs.get("a"), "it was submitted").spec.services.map((service) => {
      const grants = new Set(serviceNeeds(service, neighbours).map(({ grant }) => grant));
      return [service.name, [...grants].toSorted().join(" ")];
    }),
  );
}

/** By the beginning of a choice. All other choices need no grant. */
const NEEDS: Readonly<Record<string, string>> = {
  "ports:": "port=53 port=7777 port=8080 port=9000-9005",
  "volumes: [plain:/a": "driver=nfs host-path=/shop/folder volume=other volume=outer",
  "volumes: [{type: image": "host-path=/s image=i",
  "volumes: [nfs:/n": "driver=nfs volume=other",
  "volumes: [./data": "host-path=/large host-path=/shop/data host-path=/srv",
  "volumes: [{type: bind": "host-path=/s",
  "configs:": "config=text",
  "secrets:": "secret=outer",
  "networks: [outer": "network=outer",
  "networks: {back": "driver=d driver=macvlan network=b network=outer privileged",
  "network_mode:": "network=host",
  "x-orch: {seeds": "site",
  "post_start:": "privileged",
  "use_api_socket:": "docker-socket",
  "gpus:": "device=gpu",
  "labels:": "privileged",
  "init:": "privileged",
  "platform:": "privileged",
  "devices:": "device=/dev/a privileged",
  "ipc:": "privileged",
  "pid:": "privileged",
  "mac_address:": "privileged",
  "logging: {driver: local, options: {a": "privileged",
  "ulimits:": "priority",
  "oom_kill_disable:": "priority",
};

test.each(KEYS.flat())("the listed grants are those that %s needs", (choice) => {
  const [, listed = ""] = Object.entries(NEEDS).find(([start]) => choice.startsWith(start)) ?? [];
  expect(grantsWith([choice]).get("web")).toBe(listed);
});

test("the keys that only the fixture's other services have are judged too", () => {
  expect(Object.fromEntries([...grantsWith([])].filter(([, grants]) => grants !== ""))).toEqual({
    once: "process",
    proxy: "docker-socket",
    pruner: "docker-socket",
    site: "domain=a.example domain=xn--bcher-kva.example",
    guarded: "domain=b.example domain=www.b.example secret=outer",
    safe: "host-path=/safe",
    mirrored: "host-path=/twice",
    single: "alias=single",
    train: "device=gpu",
    db: "driver=d driver=macvlan network=b privileged",
  });
});

const bind = (source: string): string => `volumes: [{type: bind, source: '${source}', target: /a}]`;

test.each([
  ["cap_drop: [ALL], cap_add: [chown, CAP_NET_BIND_SERVICE]", ""],
  ["cap_add: [cap_net_admin]", "capability=NET_ADMIN"],
  ["cap_add: [all]", "privileged"],
  ["privileged: false, security_opt: ['no-new-privileges:true'], cgroup: private", ""],
  ["security_opt: ['seccomp:unconfined']", "privileged"],
  ["sysctls: {net.core.somaxconn: 1024}, ipc: shareable, oom_score_adj: 500", ""],
  ["sysctls: {kernel.core_pattern: a}", "privileged"],
  ["annotations: {a: b}", "privileged"],
  ["pid: 'service:db', network_mode: 'service:db', volumes_from: [db]", ""],
  ["pid: host", "privileged"],
  ["uts: host", "privileged"],
  ["cgroup: host", "privileged"],
  ["userns_mode: host", "privileged"],
  ["cgroup_parent: a", "privileged"],
  ["device_cgroup_rules: ['b *:* rwm']", "privileged"],
  ["network_mode: 'container:vpn'", "privileged"],
  ["network_mode: bridge", "network=bridge"],
  ["runtime: nvidia, logging: {driver: syslog}", "driver=nvidia driver=syslog"],
  ["devices: [/dev/dri/../sda]", "privileged"],
  ["pre_stop: [{command: a, user: root}]", ""],
  ["pre_stop: [{command: a, privileged: true}]", "privileged"],
  ["x-orch: {priority: 51}", "priority"],
  ["ulimits: {rtprio: 99}", "priority"],
  ["labels: {Traefik.enable: 'true', team: a}", "label=traefik.*"],
  ["deploy: {labels: {orch.handover: '80:80/tcp'}}", "label=orch.handover"],
  ["deploy: {labels: {orch.docker-api: swarm}}", "docker-socket"],
  ["volumes: ['/run/docker.sock:/a:ro']", "docker-socket"],
  ["volumes: ['/etc/localtime:/a:ro']", "site"],
  ["volumes: ['/etc:/a:ro,Z']", "host-path=/etc"],
  [bind('/srv/{{index .Service.Labels "a"}}'), "privileged"],
  ["volumes: ['/etc:/a:ro,rslave']", "host-path=/etc:ro"],
  ["volumes: ['/etc:/a:ro,shared']", "host-path=/etc:ro privileged"],
  ["volumes: ['/etc:/a:rshared']", "host-path=/etc privileged"],
  ["logging: {driver: local, options: {max-size: 1m, max-file: '2', tag: a}}", ""],
  ["logging: {options: {path: /srv/out}}", "privileged"],
  ["ports: ['80']", ""],
  ["ports: ['8000-8010:8000-8010', '8011:1/udp']", "port=8000-8011"],
])("%s needs [%s]", (keys, grants) => {
  expect(grantsWith([keys]).get("web")).toBe(grants);
});
