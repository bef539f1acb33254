import { readFileSync } from "node:fs";
import { gunzipSync } from "node:zlib";

/** Reads lists of nodes and tasks in the form of Alibaba's trace cluster-trace-gpu-v2023. */

export interface TraceNode {
  readonly cpuMilli: number;
  readonly memoryMib: number;
  readonly gpus: number;
  readonly model: string;
}

export interface TraceTask extends Omit<TraceNode, "model"> {
  /** The share of each GPU. */
  readonly shareMilli: number;
  readonly models: readonly string[];
}

interface Row {
  /** Returns an empty text if the column is missing. */
  readonly text: (column: string) => string;
  /** Throws if the column is missing or does not have a whole number. */
  readonly count: (column: string) => number;
}

export function readNodes(path: string): readonly TraceNode[] {
  return readRows(path).map(({ text, count }) => ({
    cpuMilli: count("cpu_milli"),
    memoryMib: count("memory_mib"),
    gpus: count("gpu"),
    model: text("model"),
  }));
}

export function readTasks(path: string): readonly TraceTask[] {
  return readRows(path).map(({ text, count }) => ({
    cpuMilli: count("cpu_milli"),
    memoryMib: count("memory_mib"),
    gpus: count("num_gpu"),
    shareMilli: count("gpu_milli"),
    models: [...new Set(text("gpu_spec").split("|"))].filter((model) => model !== ""),
  }));
}

function readRows(path: string): readonly Row[] {
  const bytes = readFileSync(path);
  const lines = (path.endsWith(".gz") ? gunzipSync(bytes) : bytes).toString().trim().split(/\r?\n/);
  const [header = [], ...rows] = lines.map((line) => line.replaceAll('"', "").split(","));
  return rows.map((cells, index) => {
    const text = (column: string): string => cells[header.indexOf(column)] ?? "";
    const count = (column: string): number => {
      if (/^\d+(?:\.0*)?$/.test(text(column))) return Number(text(column));
      throw new Error(`${path}:${index + 2}: the column ${column} needs a whole number`);
    };
    return { text, count };
  });
}
