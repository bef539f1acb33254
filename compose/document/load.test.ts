import { describe, expect, test } from "vitest";
import { loadedWeb, loadFolder } from "../../test/fixtures/document.ts";

function services(text: string): string {
  return `services: {${text}}`;
}

describe("extends", () => {
  test("takes over a service of the same file, over several steps", () => {
    const text = services(
      "web: {extends: b, labels: {w: 1}}, b: {extends: {service: c}, image: b}, c: {image: c, labels: {c: 1}}",
    );
    expect(loadedWeb({ "compose.yaml": text })).toEqual({
      image: "b",
      labels: { c: "1", w: "1" },
    });
  });

  test("takes over a service of another file, whose relative paths start there", () => {
    const folder = {
      "compose.yaml": services("web: {extends: {file: common/base.yaml, service: b}}"),
      "common/base.yaml": services(
        "b: {extends: {file: c.yaml, service: c}, env_file: b.env, volumes: ['./v:/v:ro']}",
      ),
      "common/c.yaml": services("c: {image: '${TAG}', env_file: [c.env]}"),
      "common/b.env": "A=b",
      "common/c.env": "A=c\nC=c",
    };
    expect(loadedWeb(folder, { TAG: "t" })).toEqual({
      image: "t",
      environment: { A: "b", C: "c" },
      volumes: [
        {
          type: "bind",
          source: "/shop/common/v",
          target: "/v",
          read_only: true,
          bind: { create_host_path: true },
        },
      ],
    });
  });

  test.each([
    ["web: {extends: web}", "compose.yaml:1:27 services.web.extends: the service extends itself"],
    [
      "web: {extends: {service: b, file: b.yaml}}",
      "b.yaml:1:25 services.b.extends: the service extends itself",
    ],
    [
      "web: {extends: nope}",
      'compose.yaml:1:27 services.web.extends: there is no service "nope" in compose.yaml',
    ],
    [
      "web: {extends: {service: c, file: b.yaml}}",
      'compose.yaml:1:27 services.web.extends: there is no service "c" in b.yaml',
    ],
    [
      "web: {extends: {service: c, file: no.yaml}}",
      "compose.yaml:1:46 services.web.extends: the file no.yaml does not exist",
    ],
    ["web: {extends: {file: b.yaml}}", "compose.yaml:1:27 services.web.extends: names no service"],
  ])("%s is refused", (web, expected) => {
    const folder = {
      "compose.yaml": services(web),
      "b.yaml": services("b: {extends: {service: b, file: b.yaml}}"),
    };
    expect(loadFolder(folder).problems).toEqual([expected]);
  });
});

describe("include", () => {
  const part = {
    "part/compose.yaml":
      "services: {db: {image: 'db:${TAG}', env_file: e.env, environment: [TAG, OWN]}}\nvolumes: {data: }",
    "part/.env": "TAG=part\nOWN=part",
    "part/e.env": "E=$OWN",
  };

  test("adds the services of another project, with its paths and variables", () => {
    const text = "include: [part/compose.yaml]\nservices: {web: {image: '${TAG}'}}";
    expect(loadFolder({ ...part, "compose.yaml": text }, { TAG: "main" })).toMatchObject({
      problems: [],
      data: {
        services: {
          web: { image: "main" },
          db: { image: "db:main", environment: { E: "", TAG: "main", OWN: "part" } },
        },
        volumes: { data: null },
      },
    });
  });

  test("merges several files, and takes another folder and env file", () => {
    const folder = {
      ...part,
      "compose.yaml":
        "include: [{path: [part/compose.yaml, more.yaml], project_directory: other, env_file: my.env}]",
      "more.yaml": services("db: {volumes: ['./v:/v'], env_file: !reset []}"),
      "my.env": "TAG=mine",
    };
    expect(loadFolder(folder)).toMatchObject({
      problems: [],
      data: { services: { db: { image: "db:mine", volumes: [{ source: "/shop/other/v" }] } } },
    });
  });

  test("a later file can change what an earlier one includes, and services can extend it", () => {
    const folder = {
      ...part,
      "compose.yaml": "include: [part/compose.yaml]\nservices: {web: {extends: db}}",
      "more.yaml": services("db: {image: other}"),
    };
    expect(loadFolder(folder, {}, ["compose.yaml", "more.yaml"])).toMatchObject({
      problems: [],
      data: { services: { web: { image: "db:part" }, db: { image: "other" } } },
    });
  });

  test.each([
    [
      "include: [part/compose.yaml]\nservices: {db: {image: a}}",
      "compose.yaml:2:12 services.db: the included file has the same name, in part/compose.yaml:1",
    ],
    ["include: [no.yaml]", "compose.yaml:1:11 include[0]: the file no.yaml does not exist"],
    ["include: [compose.yaml]", 'compose.yaml:1:11 include[0]: "compose.yaml" includes itself'],
    [
      "include: part/compose.yaml",
      'compose.yaml:1:10 include: must be a list, not the text "part/compose.yaml"',
    ],
    ["include: [{}]", "compose.yaml:1:11 include[0]: names no file to include"],
  ])("%j is refused", (text, expected) => {
    expect(loadFolder({ ...part, "compose.yaml": text }).problems).toEqual([expected]);
  });
});

describe("profiles", () => {
  const text = services(
    "web: {image: a, depends_on: {db: {condition: service_started, required: false}}}, " +
      "db: {image: d, profiles: [full, debug], env_file: none.env}, tool: {image: t, profiles: [tools]}",
  );

  test("leave out services, with a warning that names them", () => {
    const loaded = loadFolder({ "compose.yaml": text });
    expect(loaded.data).toEqual({ services: { web: { image: "a", depends_on: {} } } });
    expect(loaded.problems).toEqual([]);
    expect(loaded.warnings).toEqual([
      "compose.yaml:1:94 services: left out because of the profiles: db, tool",
    ]);
  });

  test("are activated by COMPOSE_PROFILES, and * means all", () => {
    const files = { "compose.yaml": text, "none.env": "" };
    const namesWith = (profiles: string): readonly string[] => {
      const { data } = loadFolder(files, { COMPOSE_PROFILES: profiles });
      return Object.keys(Object(Object(data).services));
    };
    expect(namesWith("debug,x")).toEqual(["web", "db"]);
    expect(namesWith("*")).toEqual(["web", "db", "tool"]);
  });

  test.each([
    "depends_on: [db]",
    "links: ['db:x']",
    "network_mode: 'service:db'",
    "volumes_from: [db]",
  ])("%s refuses a service that was left out", (key) => {
    const file = services(`web: {image: a, ${key}}, db: {image: d, profiles: [p]}`);
    const [problem] = loadFolder({ "compose.yaml": file }).problems;
    expect(problem).toContain('needs the service "db", whose profile is not active');
  });
});

describe("environment", () => {
  test("of a service wins over its files, of which later ones win", () => {
    const folder = {
      "compose.yaml": services(
        "web: {env_file: [a.env, {path: none.env, required: false}, {path: b.env, format: raw}], environment: {A: own, X: , TOKEN: }}",
      ),
      "a.env": "A=a\nB=$OUT\nP=1\nX=a",
      "b.env": "P=2\nQ=$P",
    };
    expect(loadedWeb(folder, { OUT: "o", TOKEN: "t" })).toEqual({
      environment: { A: "own", B: "o", P: "2", X: null, Q: "$P", TOKEN: "t" },
    });
  });

  test("a name without a value takes it from the shell, in both notations", () => {
    const variables = { API_TOKEN: "secret" };
    for (const notation of ["[API_TOKEN, NONE]", "{API_TOKEN: , NONE: }"]) {
      const text = services(`web: {environment: ${notation}}`);
      const web = loadedWeb({ "compose.yaml": text }, variables);
      expect(web).toEqual({ environment: { API_TOKEN: "secret", NONE: null } });
    }
  });

  test("numbers become texts as in Docker Compose, with a warning if they change", () => {
    const text = services("web: {environment: {GUILD: 812345678901234567, UMASK: 022}}");
    const { data, warnings } = loadFolder({ "compose.yaml": text });
    expect(data).toMatchObject({
      services: { web: { environment: { GUILD: "812345678901234567", UMASK: "18" } } },
    });
    expect(warnings).toEqual([
      "compose.yaml:1:66 services.web.environment.UMASK: 022 is a number, which becomes 18",
    ]);
  });

  test("a problem in an env file names that file", () => {
    const folder = { "compose.yaml": services("web: {env_file: a.env}"), "a.env": "A=1\nB=${C" };
    expect(loadFolder(folder).problems).toEqual(["a.env:2:1 B: a ${ has no closing }"]);
  });

  test("a missing env file is a problem at its name", () => {
    const text = services("web: {env_file: [none.env]}");
    expect(loadFolder({ "compose.yaml": text }).problems).toEqual([
      "compose.yaml:1:29 services.web.env_file[0]: the file none.env does not exist",
    ]);
  });
});

describe("variables", () => {
  test("in a note for people need not be valid, unless something uses it", () => {
    const text = "x-a: &a ['${']\nservices: {web: {image: a}}";
    expect(loadedWeb({ "compose.yaml": text })).toEqual({ image: "a" });
    const used = "x-a: &a ['${']\nservices: {web: {command: *a}}";
    expect(loadFolder({ "compose.yaml": used }).problems).toEqual([
      "compose.yaml:1:10 services.web.command[0]: there is no variable name after ${",
    ]);
  });

  test("are not replaced in keys, and a $ without a name stays", () => {
    const text = services("web: {labels: {$A: $A}, command: sh -c 'echo $(date) $?'}");
    expect(loadedWeb({ "compose.yaml": text }, { A: "a" })).toEqual({
      labels: { $A: "a" },
      command: "sh -c 'echo $(date) $?'",
    });
  });

  test("COMPOSE_PROJECT_NAME is the name of the job", () => {
    const text = "services: {web: {image: $COMPOSE_PROJECT_NAME}}";
    const imageOf = (head: string, variables = {}): unknown =>
      loadedWeb({ "compose.yaml": head + text }, variables);
    expect(imageOf("")).toEqual({ image: "shop" });
    expect(imageOf("name: My-$A\n", { A: "App" })).toEqual({ image: "my-app" });
    expect(imageOf("name: x\n", { COMPOSE_PROJECT_NAME: "flag" })).toEqual({ image: "flag" });
  });
});

describe("configs and secrets", () => {
  test("have their content, and those that nobody uses are left out", () => {
    const folder = {
      "compose.yaml": `
services: {web: {configs: [a, {source: b}, c], secrets: [key]}}
configs: {a: {file: ./a.txt}, b: {file: b.bin}, c: {content: "$HOME"}, d: {file: none}}
secrets: {key: {environment: KEY}, other: {file: none}}`,
      "a.txt": "$A\n",
      "b.bin": new Uint8Array([0xff, 0]),
    };
    const { data, problems } = loadFolder(folder, { KEY: "k", HOME: "/h" });
    expect(problems).toEqual([]);
    expect(data).toMatchObject({
      configs: { a: { content: "$A\n" }, b: { content_base64: "/wA=" }, c: { content: "/h" } },
      secrets: { key: { content: "k" } },
    });
    expect(JSON.stringify(data)).not.toContain("none");
  });

  test("that are missing are problems at their source", () => {
    const text = `
services: {web: {configs: [a], secrets: [key]}}
configs: {a: {file: none}}
secrets: {key: {environment: NONE}}`;
    expect(loadFolder({ "compose.yaml": text }).problems).toEqual([
      "compose.yaml:3:21 configs.a.file: the file none does not exist",
      "compose.yaml:4:30 secrets.key.environment: the variable NONE is not set",
    ]);
  });

  test("that are too large are refused", () => {
    const text = "services: {web: {configs: [a]}}\nconfigs: {a: {file: a}}";
    const folder = { "compose.yaml": text, a: "x".repeat(1_000_001) };
    expect(loadFolder(folder).problems).toEqual([
      "compose.yaml:2:21 configs.a.file: the file a is larger than 1000000 bytes",
    ]);
  });
});

test("relative paths become absolute, and say that they were relative", () => {
  const text = services(
    "web: {volumes: [.:/a, ../b/:/b, ~/c:/c, ~:/d, 'e:/e', /f:/f, {type: bind, source: g, target: /g}, {type: volume, source: h, target: /h}, './i:/i:z,rslave,ro']}",
  );
  const web = loadedWeb({ "compose.yaml": text });
  const bind = { create_host_path: true };
  expect(web).toEqual({
    volumes: [
      { type: "bind", source: "/shop", target: "/a", bind },
      { type: "bind", source: "/b", target: "/b", bind },
      { type: "bind", source: "/home/u/c", target: "/c", bind },
      { type: "bind", source: "/home/u", target: "/d", bind },
      "e:/e",
      "/f:/f",
      { type: "bind", source: "/shop/g", target: "/g" },
      { type: "volume", source: "h", target: "/h" },
      {
        type: "bind",
        source: "/shop/i",
        target: "/i",
        read_only: true,
        bind: { ...bind, selinux: "z", propagation: "rslave" },
      },
    ],
  });
  const { document } = loadFolder({ "compose.yaml": text });
  expect(
    JSON.stringify(document, (_, value) => (value instanceof Map ? [...value] : value)),
  ).toContain('"relative":"../b/"');
});

test("a problem names the right one of several files", () => {
  const folder = {
    "a.yaml": services("web: {image: '${'}"),
    "b.yaml": "\nservices: {web: {image: '${B'}}",
  };
  expect(loadFolder(folder, {}, ["b.yaml", "a.yaml"]).problems).toEqual([
    "b.yaml:2:25 services.web.image: a ${ has no closing }",
    "a.yaml:1:25 services.web.image: there is no variable name after ${",
  ]);
});

test("the keys version and !!merge are known", () => {
  const text = "version: '3'\nx-a: &a {image: a}\nservices: {web: {!!merge <<: *a}}";
  expect(loadFolder({ "compose.yaml": text })).toMatchObject({
    data: { services: { web: { image: "a" } } },
    problems: [],
    warnings: [],
  });
});

test("label files lie beneath labels, and later ones win", () => {
  const text = services("web: {label_file: [a.labels, b.labels], labels: [own=web]}");
  const folder = {
    "compose.yaml": text,
    "a.labels": "com.my-app.x=a\ny=a",
    "b.labels": "y=b\nown=b",
  };
  expect(loadedWeb(folder)).toEqual({ labels: { "com.my-app.x": "a", y: "b", own: "web" } });
});

describe("a seccomp profile", () => {
  const file = {
    "compose.yaml": services("web: {security_opt: ['seccomp:./p.json', 'seccomp=unconfined']}"),
  };

  test("is read from its file, and keeps its large numbers", () => {
    expect(loadedWeb({ ...file, "p.json": '{\n "a b": 18446744073709551615 }' })).toEqual({
      security_opt: ['seccomp={"a b":18446744073709551615}', "seccomp=unconfined"],
    });
  });

  test.each([{}, { "p.json": "" }, { "p.json": "{" }, { "p.json": "[]" }])(
    "is refused with %j",
    (more) => {
      expect(loadFolder({ ...file, ...more }).problems).toEqual([
        expect.stringContaining("security_opt[0]: the file"),
      ]);
    },
  );
});
