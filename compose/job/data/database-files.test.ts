import { expect, test } from "vitest";
import { parseCompose } from "../parse.ts";

const WARNING = { hint: expect.stringContaining("Mount a folder") };
const FILE = { target: expect.stringMatching(/^\/a/), problem: WARNING };

test.each([
  ["/srv/app.db:/app/app.db", true],
  ["/srv/state:/app/db.SQLite3", true],
  ["{type: bind, source: /srv/a.sqlite, target: /a.sqlite}", true],
  ["/srv/app.db:/app/app.db, /srv/ap:/ap", true],
  ["/srv/app.db:/app/app.db:ro", false],
  ["/srv/mongo.db:/data/db", false],
  ["/srv/graph.db:/data/databases/graph.db", false],
  ["/srv/app.db:/app/app.db, /srv/app:/app", false],
  ["/srv/a.db:/a.db, /srv/a.db-wal:/a.db-wal", false],
])("%s is a database without its journal: %s", (mounts, isWarned) => {
  const text = `services: {s: {image: a, restart: always, volumes: [${mounts}]}}`;
  expect(parseCompose(text, { file: "f", defaultName: "j", environment: {} })).toMatchObject({
    warnings: isWarned ? [WARNING] : [],
    ...(isWarned && {
      databaseFiles: [FILE],
    }),
  });
});
