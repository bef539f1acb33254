import { configureGlobal } from "fast-check";

// With a random seed, the same commit would pass in one run and fail in the next.
configureGlobal({ seed: Number(process.env["PROPERTY_SEED"] ?? 1) });
