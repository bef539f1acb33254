import { spawn } from "node:child_process";
import { once } from "node:events";
import {
  closeSync,
  mkdirSync,
  openSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { orNull } from "../../../lib/errors.ts";
import { TASK_LABEL } from "../spec.ts";

/** An event also has all labels of its container, which may hold passwords. */
const KEPT_ATTRIBUTES = [TASK_LABEL, "exitCode", "signal"] as const;

/**
 * Docker forgets its events when it stops, and a container that it has stopped looks like one that
 * has finished. So a shell copies the events into a file, also while the node does not run. It
 * ends with the engine. See decision 0032.
 */
const RECORDER = `
printf 'GET %s HTTP/1.0\\r\\n\\r\\n' "$2" >&0
read -r line
case $line in *' 200 '*) ;; *) exit ;; esac
while read -r line; do
  [ -e "$1" ] || exit
  case $line in '{'*) ;; *) continue ;; esac
  state=
  [ ! -d /run/systemd/system ] || state=$(systemctl is-system-running </dev/null)
  kept=
  for name in ${KEPT_ATTRIBUTES.join(" ")}; do
    start='"'$name'":"'
    case $line in *"$start"*) rest=\${line#*"$start"} ;; *) continue ;; esac
    kept=$kept\${kept:+,}$start\${rest%%'"'*}'"'
  done
  before=\${line%%'"Attributes":'*} after=\${line##*'}}'}
  printf '%s %s"Attributes":{%s}}%s\\n' "\${state:-unknown}" "$before" "$kept" "$after"
done
echo "closed $(date +%s)"
`;

/** What the recorder is called in the list of processes. */
const RECORDER_NAME = "orch-engine-events";
const FILE = "engine-events";
/** A larger file loses its older half. That leaves the last end of several hundred containers. */
const MAX_BYTES = 2 * 1024 * 1024;

export interface Recording {
  /** Each event as JSON, and whether the machine was shutting down at that time. */
  readonly events: readonly { readonly json: string; readonly isShutdown: boolean }[];
  /** When the engine went away, rounded down to seconds. */
  readonly closedAtMs: readonly number[];
}

export const NO_RECORDING: Recording = { events: [], closedAtMs: [] };

/** Runs the recorder of one node. No method throws, because tasks can run without a recorder. */
export class Recorder {
  readonly #folder: string;
  readonly #socketPath: string;
  readonly #request: string;
  #isRunning = false;
  #read = { version: "", recording: NO_RECORDING };

  /** `filters` selects the events, as in the Engine API. */
  constructor(folder: string, socketPath: string, filters: object) {
    this.#folder = folder;
    this.#socketPath = socketPath;
    this.#request = `/events?filters=${encodeURIComponent(JSON.stringify(filters))}`;
  }

  /** Starts the recorder unless it runs. It replaces that of an earlier process of the node. */
  async ensure(): Promise<void> {
    const path = join(this.#folder, FILE);
    shorten(path);
    // Without /proc, the next process of the node could not find the recorder to end it.
    if (this.#isRunning || process.platform !== "linux") return;
    this.#isRunning = true;
    const socket = connect(this.#socketPath);
    try {
      await once(socket, "connect");
      mkdirSync(this.#folder, { recursive: true, mode: 0o700 });
      const file = openSync(path, "a", 0o600);
      const child = spawn("/bin/sh", ["-c", RECORDER, RECORDER_NAME, path, this.#request], {
        cwd: "/",
        env: { PATH: process.env["PATH"] },
        detached: true,
        stdio: [socket, file, "ignore"],
      });
      closeSync(file);
      child.unref();
      for (const event of ["error", "exit"]) child.on(event, () => (this.#isRunning = false));
      endRecorder(this.#folder);
      writeFileSync(`${path}.pid`, String(child.pid));
      orNull(() => blankLabels(path));
    } catch {
      this.#isRunning = false;
    } finally {
      socket.destroy();
    }
  }

  end(): void {
    endRecorder(this.#folder);
  }

  /** Returns what the recorders of this node have written. */
  read(): Recording {
    const path = join(this.#folder, FILE);
    try {
      const { size, mtimeMs } = statSync(path);
      const version = `${size} ${mtimeMs}`;
      if (version === this.#read.version) return this.#read.recording;
      this.#read = { version, recording: parseRecording(readFileSync(path, "utf8")) };
    } catch {
      // Nothing was recorded yet.
    }
    return this.#read.recording;
  }
}

/** Ends the recorder that writes into this folder, if one runs. */
export function endRecorder(folder: string): void {
  const path = join(folder, FILE);
  try {
    const pid = Number(readFileSync(`${path}.pid`, "latin1"));
    const [, , , name, own] = readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0");
    if (name === RECORDER_NAME && own === path) process.kill(pid);
    rmSync(`${path}.pid`);
  } catch {
    // The recorder has ended with its engine.
  }
}

/**
 * Releases up to 0.4.0 recorded all labels. Each line keeps its length and its place, because the
 * recorder may be adding another one.
 */
function blankLabels(path: string): void {
  const kept = new RegExp(`"(?:${KEPT_ATTRIBUTES.join("|")})":"[\\w-]*"`, "g");
  const text = readFileSync(path, "latin1");
  const blanked = text.replaceAll(/"Attributes":\{.*\}\}/g, (all) =>
    `"Attributes":{${all.match(kept)?.join(",") ?? ""}}}`.padEnd(all.length),
  );
  if (blanked !== text) writeFileSync(path, blanked, { encoding: "latin1", flag: "r+" });
}

function shorten(path: string): void {
  try {
    if (statSync(path).size > MAX_BYTES)
      writeFileSync(path, readFileSync(path).subarray(-MAX_BYTES / 2));
  } catch {
    // Nothing was recorded yet, or the disk is full.
  }
}

function parseRecording(text: string): Recording {
  const events = [...text.matchAll(/^(\w+) (\{.*\})$/gmu)].map(([, state, json = ""]) => ({
    json,
    isShutdown: state === "stopping",
  }));
  const closedAtMs = [...text.matchAll(/^closed (\d+)$/gmu)].map(([, s]) => Number(s) * 1_000);
  return { events, closedAtMs };
}
