import { expect, test } from "vitest";
import { parseText, problemsOf, webFile } from "../../test/fixtures/compose.ts";

/** Parses test cases: lines of YAML, then the expected problems after `=> `, then an empty line. */
function casesOf(text: string): readonly (readonly [string, readonly string[]])[] {
  return text
    .trim()
    .split("\n\n")
    .map((block) => {
      const lines = block.split("\n");
      const problems = lines.filter((line) => line.startsWith("=> ")).map((line) => line.slice(3));
      return [lines.filter((line) => !line.startsWith("=> ")).join("\n"), problems];
    });
}

// Keys of a service. In the tested file they begin at line 3, column 5.
const SERVICES = `
command: ''
=> 3:5 services.web: the command is empty, and there is no image

image:
=> 3:5 services.web.image: must be text, not an empty value

image: 3
=> 3:12 services.web.image: must be text, not the number 3

image: ''
=> 3:12 services.web.image: the image's name is empty

image: Nginx:1 x
=> 3:12 services.web.image: "Nginx:1 x" is not the name of an image

imge: a
command: b
=> 3:5 services.web.imge: unknown key "imge"

image: a
command: [sleep, 3600]
=> 4:22 services.web.command[1]: must be text, not the number 3600

image: a
command: {a: b}
=> 4:14 services.web.command: must be a text or a list, not a map

image: a
environment: {A: [1]}
=> 4:22 services.web.environment.A: must be text, not a list

image: a
environment: ['=x']
=> 4:19 services.web.environment[0]: "" is not a valid name

image: a
environment: {__proto__: x}
=> 4:19 services.web.environment: the key "__proto__" is not allowed

image: a
environment: ['__proto__=x']
=> 4:19 services.web.environment[0]: "__proto__" is not a valid name

image: a
x-more: [{"__proto__": 1}]
=> 4:15 services.web.x-more[0]: the key "__proto__" is not allowed

image: a
environment: A=b
=> 4:18 services.web.environment: must be a map or a list, not a single value

image: a
working_dir: srv
=> 4:18 services.web.working_dir: "srv" is not an absolute path

image: a
ports: 80
=> 4:12 services.web.ports: must be a list, not the number 80

image: a
ports: [0]
=> 4:13 services.web.ports[0]: "0" is not a port or a pair of ports from 1 to 65535

image: a
ports: [65536:80]
=> 4:13 services.web.ports[0]: "65536:80" is not a port or a pair of ports from 1 to 65535

image: a
ports: ['80/sctp']
=> 4:13 services.web.ports[0]: "80/sctp" has an unsupported protocol

image: a
ports: ['8000-8002:80-81']
=> 4:13 services.web.ports[0]: the two ranges of "8000-8002:80-81" have different lengths

image: a
ports: ['127.0.0.1:80']
=> 4:13 services.web.ports[0]: "127.0.0.1:80" is not a port or a pair of ports from 1 to 65535

image: a
ports: ['localhost:80:80']
=> 4:13 services.web.ports[0]: "localhost" must be an IP address

image: a
ports: ['[::1]:80']
=> 4:13 services.web.ports[0]: "[::1]:80" is not a port or a pair of ports from 1 to 65535

image: a
ports: [1-65535]
=> 4:13 services.web.ports[0]: "1-65535" is more than 4096 ports

image: a
ports: ['1000-4160:1000-4160', '5000-8160:5000-8160']
=> 4:36 services.web.ports[1]: a service publishes at most 4096 ports

image: a
ports: ['80:1', '80:2']
=> 4:21 services.web.ports[1]: the host port 80/tcp is already used by services.web.ports[0]

image: a
ports: [{published: 80}]
=> 4:13 services.web.ports[0]: a port needs a target

image: a
ports: [{target: 80-90, published: 80}]
=> 4:22 services.web.ports[0].target: "80-90" is not a port from 1 to 65535

image: a
volumes: ['./a:/b']
=> 4:15 services.web.volumes[0]: "./a" is relative, but the file came without its folder

image: a
volumes: ['~/a:/b']
=> 4:15 services.web.volumes[0]: "~/a" is relative, but the file came without its folder

image: a
volumes: ['nope:/b']
=> 4:15 services.web.volumes[0]: the volume "nope" is not declared

image: a
volumes: ['data:b']
=> 4:15 services.web.volumes[0]: the target "b" is not an absolute path

image: a
volumes: ['data:/']
=> 4:15 services.web.volumes[0]: nothing can be mounted over /

image: a
volumes: [{type: volume, target: /b, bind: {selinux: z}}]
=> 4:48 services.web.volumes[0].bind: bind cannot be used with the type volume

image: a
volumes: [{source: data, target: /b}]
=> 4:15 services.web.volumes[0]: a volume needs a type

image: a
volumes: [{type: npipe, target: /b}]
=> 4:22 services.web.volumes[0].type: the type npipe is not supported by this version of orch

image: a
volumes: [{type: bind, source: x, target: /b}]
=> 4:36 services.web.volumes[0].source: "x" is relative, but the file came without its folder

image: a
volumes: [{type: tmpfs, source: x, target: /b}]
=> 4:37 services.web.volumes[0].source: source cannot be used with the type tmpfs

command: a
volumes: ['data:/b']
=> 4:14 services.web.volumes: a process cannot have volumes, because it has no container

command: a
init: true
=> 4:11 services.web.init: a process cannot have init, because it has no container

command: a
build: .
=> 4:12 services.web.build: a node cannot build an image

build: {context: .}
volumes: ['data:/b']
=> 3:12 services.web.build: a node cannot build an image

image: a
scale: 2
deploy: {replicas: 3}
=> 4:12 services.web.scale: differs from services.web.deploy.replicas, which means the same

image: a
container_name: b
scale: 2
=> 4:21 services.web.container_name: 2 replicas cannot have the same name

image: a
cpus: 2
cpu_quota: 50000
=> 5:16 services.web.cpu_quota: cpu_quota cannot be used with a limit of CPUs

image: a
memswap_limit: 1g
=> 4:20 services.web.memswap_limit: must be at least the limit of memory, because it includes the memory

image: a
network_mode: service:vpn
=> 4:19 services.web.network_mode: "vpn" is not a service of this file

image: a
uts: container:x
=> 4:10 services.web.uts: must not be "container:x"

image: a
labels: {orch.task: x}
=> 4:13 services.web.labels: must have no names that begin with orch and a dot

image: a
security_opt: ['seccomp:./profile.json']
=> 4:20 services.web.security_opt[0]: the seccomp profile "./profile.json" is a file, which the nodes do not have

image: a
devices: [ttyUSB0]
=> 4:15 services.web.devices[0]: "ttyUSB0" is not the path of a device

image: a
extra_hosts: [db]
=> 4:19 services.web.extra_hosts[0]: "db" has no address

image: a
ulimits: {nofile: {soft: 1}}
=> 4:23 services.web.ulimits.nofile: a limit needs both soft and hard

image: a
oom_score_adj: 1001
=> 4:20 services.web.oom_score_adj: must be at most 1000

image: a
networks: [front]
=> 4:15 services.web.networks: the network "front" is not declared

image: a
networks: [default]
network_mode: host
=> 4:15 services.web.networks: networks cannot be used with network_mode

image: a
networks: {default: {ipv4_address: 10.0.0.5}}
scale: 2
=> 4:15 services.web.networks: 2 replicas cannot have the same address

image: a
links: ['nope:b', 'web:c']
=> 4:12 services.web.links: "nope" is not a service of this file

image: a
pull_policy: often
=> 4:18 services.web.pull_policy: "often" is not a pull policy

image: a
deploy: {update_config: {max_failure_ratio: 2}}
=> 4:49 services.web.deploy.update_config.max_failure_ratio: "2" is not a ratio

image: a
restart: false
=> 4:14 services.web.restart: must be a text or a number, not the boolean false

image: a
restart: sometimes
=> 4:14 services.web.restart: must not be "sometimes"

image: a
deploy: {replicas: 1e9}
=> 4:24 services.web.deploy.replicas: must be at most 100000, not 1000000000

image: a
deploy: {replicas: -1}
=> 4:24 services.web.deploy.replicas: must be at least 0, not -1

image: a
deploy: {replicas: 1.5}
=> 4:24 services.web.deploy.replicas: must be a whole number, not the fraction 1.5

image: a
deploy: {replicas: true}
=> 4:24 services.web.deploy.replicas: must be a whole number, not the boolean true

image: a
deploy: {replicas: }
=> 4:14 services.web.deploy.replicas: must be a whole number, not an empty value

image: a
x-orch: {retries: 3}
=> 4:23 services.web.x-orch.retries: is only for a service that completes

image: a
deploy: {resources: {limits: {cpus: 0.0001}}}
=> 4:41 services.web.deploy.resources.limits.cpus: "0.0001" has more than three decimals

image: a
deploy: {resources: {limits: {cpus: -1}}}
=> 4:41 services.web.deploy.resources.limits.cpus: "-1" is not a number of CPUs

image: a
deploy: {resources: {limits: {memory: 5m}}}
=> 4:43 services.web.deploy.resources.limits.memory: a memory limit must be at least 6m, not "5m"

image: a
deploy: {resources: {limits: {memory: 5x}}}
=> 4:43 services.web.deploy.resources.limits.memory: "5x" is not a size

image: a
deploy: {resources: {limits: {cpus: 1}, reservations: {cpus: 2}}}
=> 4:66 services.web.deploy.resources.reservations.cpus: the reservation is larger than the limit

image: a
deploy: {placement: {constraints: [node.role == leader]}}
=> 4:40 services.web.deploy.placement.constraints[0]: there is no role "leader"

image: a
deploy: {placement: {constraints: [node.labels.a = b]}}
=> 4:40 services.web.deploy.placement.constraints[0]: there is no operator "="

image: a
deploy: {placement: {constraints: [node.zone == b]}}
=> 4:40 services.web.deploy.placement.constraints[0]: "node.zone" is not an attribute of a node

image: a
deploy: {placement: {constraints: ['node.id ==']}}
=> 4:40 services.web.deploy.placement.constraints[0]: the constraint "node.id ==" needs a value

image: a
deploy: {restart_policy: {delay: 5}}
=> 4:38 services.web.deploy.restart_policy.delay: "5" is not a duration

image: a
stop_grace_period: 25h
=> 4:24 services.web.stop_grace_period: "25h" is too long

image: a
x-orch: {driver: process}
=> 4:13 services.web.x-orch: the process driver cannot run an image

command: a
x-orch: {driver: docker}
=> 4:13 services.web.x-orch: the docker driver needs an image

image: a
x-orch: {driver: podman}
=> 4:22 services.web.x-orch.driver: must not be "podman"

image: a
deploy: {x-orch: {}}
=> 4:14 services.web.deploy.x-orch: x-orch is not allowed here

image: a
image: b
=> 4:5 services.web.image: the key "image" appears twice, first on line 3
`;

test.each(casesOf(SERVICES))("refuses the service %s", (body, expected) => {
  expect(expected).not.toEqual([]);
  expect(problemsOf(webFile(body))).toEqual(expected);
});

const FILES = `
- a
=> 1:1 : must be a map, not a list

DB_PASSWORD=secret
=> 1:1 : must be a map, not a single value

123456
=> 1:1 : must be a map, not a single value

name: a
=> 1:1 : the file has no services

services:
=> 1:1 services: there are no services

services: [a]
=> 1:11 services: must be a map, not a list

services: {Web.: {image: a}}
=> 1:12 services.Web.: "Web." is not a valid name for a service

services: {web: {image: a}, Web: {image: a}}
=> 1:29 services.Web: the names "web" and "Web" differ only in case

services: {a: {image: a, links: ['b:c']}, b: {image: a}, c: {image: a}}
=> 1:33 services.a.links: the name "c" already leads to the service c

services: {a: {image: a, links: [b]}, b: {image: a, links: [a]}}
=> 1:33 services.a.links: these services wait for each other: a → b → a

services: {a: {image: a, networks: ['n n']}}
networks: {'n n': }
=> 2:12 networks.n n: name: must have letters, digits, _, . and -

services: {web: nginx}
=> 1:17 services.web: must be a map, not a single value

services: {web: {image: !new a}}
=> 1:30 services.web.image: the tag "!new" is not supported

services: {a: {image: a, <<: b}}
=> 1:26 services.a.<<: the value of << must be a map or a list of maps

services: {a: {image: a, ? [x] : b}}
=> 1:28 services.a: a key is not plain text

services: {a: {image: a, ports: ['1:1']}, b: {image: b, ports: ['1:2']}}
=> 1:65 services.b.ports[0]: the host port 1/tcp is already used by services.a.ports[0]

services: {a: {image: a}}
x-orch: {priority: 0, foo: 1}
=> 2:20 x-orch.priority: must be at least 1, not 0
=> 2:23 x-orch.foo: unknown key "foo"

services: {a: {image: a}}
volumes: {v: {external: true, driver: nfs}, w: {foo: 1}}
=> 2:39 volumes.v.driver: driver cannot be used with external
=> 2:49 volumes.w.foo: unknown key "foo"

services: {a: {image: a}}
sevices: {}
=> 2:1 sevices: unknown key "sevices"
`;

test.each(casesOf(FILES))("refuses the file %s", (text, expected) => {
  expect(expected).not.toEqual([]);
  expect(problemsOf(text)).toEqual(expected);
});

// Cases with characters that cannot be written in the template above.
test.each([
  ["", "1:1 : compose.yaml is empty"],
  ["# nothing\n", "1:1 : compose.yaml is empty"],
  ["services: {web: }", "1:12 services.web: the service has neither an image nor a command"],
  ["services:\n\tweb: {}", "2:1 : Tabs are not allowed as indentation"],
  ["services:\n  web:\n    image: 'x", "3:14 : Missing closing 'quote"],
  [
    "services: {a: {image: *none}}",
    "1:23 services.a.image: there is no anchor &none before this alias",
  ],
  ["services: &s {a: *s}", "1:18 services.a: *s is inside the value of its own anchor"],
  ["services: {a: {image: '${TAG'}}", "1:23 services.a.image: a ${ has no closing }"],
  ["services: {a: {image: '${X?why}'}}", "1:23 services.a.image: the variable X is required: why"],
  ["services: {a: {image: $}}", '1:23 services.a.image: "$" is not the name of an image'],
  ["services: {a: {image: ${TAG}}}", "1:24 : Unexpected flow-map-start at node end"],
  ["services: {a: {image: 'a:${NO}'}}", '1:23 services.a.image: "a:" is not the name of an image'],
  [
    "services: {a: {image: a, environment: {B: 'x', C: \"\\0\"}}}",
    "1:51 services.a.environment.C: the text has a NUL character or invalid Unicode",
  ],
  [
    "services: {a: {image: a, deploy: {replicas: '${EMPTY}'}}}",
    '1:45 services.a.deploy.replicas: must be a whole number, not the text ""',
  ],
  [
    "services: {a: {command: 'echo \"x'}}",
    '1:25 services.a.command: "echo \\"x" ends inside quotes or after a backslash',
  ],
])("refuses %j", (text, expected) => {
  expect(problemsOf(text)).toEqual([expected]);
});

test("a file that is not valid Unicode is refused", () => {
  expect(problemsOf("services: {web: {image: a\ud800}}")).toEqual([
    "1:1 : the file is not valid Unicode text",
  ]);
});

test("the hint for a mistyped key names the right one", () => {
  const outcome = parseText(
    webFile("image: a\nenviroment: {}\nhealthchek: {}\nnothing_like_it: 1"),
  );
  if (outcome.kind === "parsed") throw new Error("must be refused");
  expect(outcome.problems.map(({ hint }) => hint)).toEqual([
    "Did you mean environment?",
    "Did you mean healthcheck?",
    expect.stringContaining("Valid keys: image, command"),
  ]);
});

test.each(["3", "[at-most-one]", "''", "never", "~"])(
  "the hint for the partition %s lists the valid values",
  (value) => {
    const outcome = parseText(webFile(`image: a\nx-orch: {partition: ${value}}`));
    if (outcome.kind === "parsed") throw new Error("must be refused");
    expect(outcome.problems.map(({ path, hint }) => ({ path, hint }))).toEqual([
      { path: "services.web.x-orch.partition", hint: "Valid values: at-least-one, at-most-one." },
    ]);
  },
);

test("all problems of a file are reported in the order of the file", () => {
  const file = webFile("build: .\nports: [0]\ndeploy: {replicas: x}", "x-orch: {a: 1}");
  expect(problemsOf(file).map((line) => line.split(" ")[0])).toEqual([
    "3:12",
    "4:13",
    "5:24",
    "6:10",
  ]);
});
