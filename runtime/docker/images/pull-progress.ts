import { z } from "zod";

const lineSchema = z.object({
  id: z.string().default(""),
  status: z.string().default(""),
  progressDetail: z
    .object({ current: z.number().optional(), total: z.number().optional() })
    .nullish(),
  error: z.string().optional(),
  errorDetail: z.object({ message: z.string().optional() }).nullish(),
});

const LAYER = /^(?:Pulling fs layer|Waiting|Download|Extracting|Pull complete|Already exists)/u;
const MIB = 1024 * 1024;

/** Sums up the lines that an engine writes while it pulls an image. */
export class PullProgress {
  /** The digest of the image. Null until the engine has named it. */
  digest: string | null = null;
  readonly #layers = new Map<string, { bytes: number; totalBytes: number; isDone: boolean }>();
  /** The last figure of each status of each layer. */
  readonly #seen = new Map<string, number>();

  /**
   * Takes one line, and throws if it reports a failure. The HTTP status cannot show such a failure,
   * because the engine has already sent it. Returns whether the line shows progress: the containerd
   * store repeats its last line while a download makes no progress.
   */
  add(line: string): boolean {
    if (line.trim() === "") return false;
    const { data } = lineSchema.safeParse(JSON.parse(line));
    if (data === undefined) return false;
    const { id, status, progressDetail: detail } = data;
    const failure = data.errorDetail?.message ?? data.error;
    if (failure !== undefined) throw new Error(failure);
    this.digest = /^Digest: (\S+)/u.exec(status)?.[1] ?? this.digest;
    const [key, figure] = [`${id} ${status}`, detail?.current ?? 0];
    // Some engines give no figure while they unpack a layer.
    const isNews = this.#seen.get(key) !== figure || status === "Extracting";
    this.#seen.set(key, figure);
    if (id === "" || !LAYER.test(status)) return isNews;
    const layer = this.#layers.get(id) ?? { bytes: 0, totalBytes: 0, isDone: false };
    this.#layers.set(id, layer);
    layer.isDone = status === "Pull complete" || status === "Already exists";
    layer.totalBytes = Math.max(layer.totalBytes, detail?.total ?? 0);
    layer.bytes = status === "Downloading" ? (detail?.current ?? 0) : layer.totalBytes;
    return isNews;
  }

  /** There is no percentage, because the engine tells a layer's size only when it loads it. */
  get text(): string {
    const layers = [...this.#layers.values()];
    if (layers.length === 0) return "waits for the registry";
    const done = layers.filter(({ isDone }) => isDone).length;
    const sizeMib = layers.reduce((sum, { bytes }) => sum + bytes, 0) / MIB;
    return `${done} of ${layers.length} layers, ${sizeMib.toFixed(1)} MiB`;
  }
}

/** Says how far an image is that comes from other nodes. */
export class FetchProgress {
  text = "waits for other nodes";

  readonly set = (amount: Readonly<Record<"doneBytes" | "totalBytes", number>>): void => {
    const [done, total] = [amount.doneBytes, amount.totalBytes].map((n) => (n / MIB).toFixed(1));
    const isHere = amount.doneBytes === amount.totalBytes;
    this.text = isHere ? "unpacks" : `from other nodes, ${done} of ${total} MiB`;
  };
}
