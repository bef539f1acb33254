import { globSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { z } from "zod";
import { declaredLevel } from "../../state/schemas/levels.ts";
import type { JsonSchema } from "../fixtures/from-schema.ts";

/* Lists every field, value and bound of what nodes store and send to each other. */

export const SHAPES_FILE = "shapes.json.gz";

export interface Shapes {
  readonly featureLevel: number;
  readonly lines: readonly string[];
}

/** The schemas in state/schemas/ of commands and rows, by the feature level that brought them. */
const STORED: Readonly<Record<number, string>> = {
  4: `timetable snapshotHead config cachedOutcome command historyRow jobRow networkRecord nodeRecord
    addressCursor formerAddress serviceRecordRow task serviceSlots portCursor volumeRecord
    dataOperation keptData backupTargetRow receiver token clone takeOver`,
  5: "mirrorSet repository branch",
};

/** The schemas of messages, by the file that exports them. */
const SHARED: Readonly<Record<string, readonly string[]>> = {
  "state/schemas/message.ts": ["messageSchema", "digestSchema"],
  "node/features/secrets/vault.ts": ["VaultRequest"],
  "node/storage/snapshot-transfer.ts": ["SnapshotRequest"],
};

/** The questions between nodes (node/network/peers/request.ts), by the file that exports them. */
const QUESTIONS: Readonly<Record<string, readonly string[]>> = {
  "node/features/api-tls/authority.ts": ["API_CA"],
  "node/features/api-tls/relay.ts": ["API_CHANNEL"],
  "node/features/artifacts/artifacts.ts": ["HOLDINGS", "TAKE"],
  "node/features/artifacts/catalog.ts": ["CATALOG"],
  "node/features/artifacts/edits/request.ts": ["EDITS"],
  "node/features/artifacts/forwarding.ts": ["BLOB_ARRIVES"],
  "node/features/artifacts/keeper.ts": ["PROVIDE"],
  "node/features/artifacts/orders.ts": ["ORDER"],
  "node/features/artifacts/transfers.ts": ["BLOB"],
  "node/host/doctor/node-doctor.ts": ["CHECKUP"],
  "node/features/secrets/key-rotation.ts": ["HELD_KEY"],
  "node/features/images/survey.ts": ["IMAGE"],
  "node/features/ingress/certificates/dns-check.ts": ["DNS_CHECK", "LEGO_CHECK"],
  "node/features/ingress/failover/check.ts": ["ADDRESS_CHECK"],
  "node/features/ingress/fleet.ts": ["PROXY"],
  "node/features/ingress/ingress.ts": ["INGRESS"],
  "node/features/ingress/plan-source.ts": ["PLAN"],
  "node/features/ingress/probes/prober.ts": ["ROUTE_PROBE"],
  "node/features/ingress/probes/release-probes.ts": ["ROUTE_STATUS"],
  "node/features/ingress/traffic/requests.ts": ["COUNTS"],
  "node/features/volumes/transfer/request.ts": ["DATA"],
  "node/features/volumes/compose-looks.ts": ["COMPOSE_PROJECT"],
  "node/features/volumes/path-looks.ts": ["PATHS"],
  "node/features/volumes/sizes.ts": ["VOLUME_SIZES"],
  "node/features/volumes/snapshot-forecast.ts": ["SNAPSHOT_ROOM"],
  "node/features/volumes/node-volumes.ts": ["VOLUME_LIST"],
  "node/features/overlay/inspection/inspector.ts": [
    "STATUS",
    "TRIAL",
    "LISTENERS",
    "OUTER_LISTENERS",
  ],
  "node/features/metrics/cluster-metrics.ts": ["CENSUS"],
  "node/features/metrics/page.ts": ["TASK_METRICS"],
  "node/features/backups/requests.ts": ["BACKUP_TASK", "BACKUP_CREDENTIALS", "BACKUP_PROBE"],
  "node/features/files/requests.ts": ["VOLUME_FILES", "FILES_ORDER"],
  "node/features/mirrors/request.ts": ["MIRROR"],
  "node/features/runner/request.ts": ["RUNNER"],
  "node/features/pushes/follower.ts": ["GIT_POLL"],
  "node/features/images/news/news.ts": ["IMAGE_NEWS"],
  "node/features/notify/courier.ts": ["RECEIVER_TEST"],
  "node/host/programs/node-programs.ts": ["PROGRAM"],
  "node/features/output/output.ts": ["OUTPUT_EXTENT", "OUTPUT_SEARCH"],
  "node/features/output/removals.ts": ["OUTPUT_CHECK"],
  "node/features/streams/task-ports.ts": ["PROBE"],
  "node/features/usage/history.ts": ["USAGE"],
  "node/host/upgrade/upgrader.ts": ["UPGRADE"],
};

/** The lines of a build, without the parts that it declares to need more than `level`. */
export async function sharedLines(buildFolder: string, level: number): Promise<readonly string[]> {
  const files = Object.entries(SHARED).map(async ([file, names]) => {
    const module = await import(join(buildFolder, file));
    return names.flatMap((name) => schemaLines(name, module[name], level));
  });
  const questions = Object.entries(QUESTIONS).map(async ([file, names]) => {
    const module = await import(join(buildFolder, file));
    return names.map((name): z.ZodType => module[name].schema);
  });
  const question = z.union((await Promise.all(questions)).flat());
  const lines = await Promise.all([storedLines(buildFolder, level), ...files]);
  return [...lines.flat(), ...schemaLines("questionSchema", question, level)];
}

/** Finds the schemas by their names, because each build has them in other files. */
async function storedLines(buildFolder: string, level: number): Promise<readonly string[]> {
  const files = globSync("state/schemas/**/*.ts", { cwd: buildFolder }).filter(
    (file) => !file.endsWith(".test.ts"),
  );
  const modules = await Promise.all(files.map((file) => import(join(buildFolder, file))));
  const schemas = Object.assign({}, ...modules);
  return Object.entries(STORED)
    .flatMap(([first, names]) => (Number(first) <= level ? names.split(/\s+/) : []))
    .flatMap((name) => schemaLines(`${name}Schema`, schemas[`${name}Schema`], level));
}

export async function recordShapes(buildFolder: string, outFolder: string): Promise<void> {
  const { FEATURE_LEVEL: featureLevel } = await import(join(buildFolder, "state/feature-level.ts"));
  const shapes: Shapes = { featureLevel, lines: await sharedLines(buildFolder, featureLevel) };
  writeFileSync(join(outFolder, SHAPES_FILE), gzipSync(JSON.stringify(shapes), { level: 9 }));
}

export function schemaLines(name: string, schema: z.ZodType, level: number): readonly string[] {
  const json = z.toJSONSchema(schema, {
    io: "input",
    override: ({ zodSchema, jsonSchema }) => {
      if (declaredLevel(zodSchema) > level) jsonSchema["isNewer"] = true;
    },
  });
  return [...new Set(linesOf(name, json))];
}

function* linesOf(path: string, schema: JsonSchema | boolean): Iterable<string> {
  if (typeof schema === "boolean") return yield `${path}: ${schema}`;
  if (schema["isNewer"] === true) return;
  const {
    anyOf,
    oneOf,
    properties = {},
    required = [],
    enum: listed,
    const: only,
    ...others
  } = schema;
  // A literal accepts the same as an enum with one value.
  const values = only === undefined ? listed : [only];
  const { items, prefixItems, additionalProperties, propertyNames, ...own } = others;
  const { description: _text, $schema: _draft, ...rules } = own;
  for (const option of anyOf ?? oneOf ?? []) yield* linesOf(`${path}${tagOf(option)}`, option);
  if (Object.keys(rules).length > 0) yield `${path}: ${JSON.stringify(rules)}`;
  for (const value of values ?? []) yield `${path} = ${JSON.stringify(value)}`;
  // Older nodes do not send a newer field, so it is listed if it is required.
  for (const field of required) yield `${path}.${field} is required`;
  for (const [field, part] of Object.entries(properties)) yield* linesOf(`${path}.${field}`, part);
  for (const [at, part] of (prefixItems ?? []).entries()) yield* linesOf(`${path}[${at}]`, part);
  for (const part of [items ?? []].flat()) yield* linesOf(`${path}[]`, part);
  if (additionalProperties !== undefined) yield* linesOf(`${path}.*`, additionalProperties);
  if (propertyNames !== undefined) yield* linesOf(`${path}.(name)`, propertyNames);
}

function tagOf({ properties }: JsonSchema): string {
  const kind = properties?.["kind"];
  return typeof kind === "object" ? `<${String(kind.const ?? kind.enum?.[0])}>` : "";
}
