import { benchPacking } from "./scheduler/pack.ts";
import { measureThroughput } from "./scheduler/throughput.ts";

/**
 * Measures how fast the scheduler places tasks, or how well it packs GPUs.
 *
 *     npm run bench:scheduler -- [--nodes 1000,5000] [--cpu] [--no-raft] [--json]
 *     npm run bench:scheduler -- --pack --nodes FILE --tasks FILE [--json]
 */

const args = process.argv.slice(2);
if (args.some((word) => /^--(?:pack|tasks)\b/.test(word))) benchPacking(args);
else await measureThroughput(args);
