import { testFullStop } from "../releases/drill-full-stop.ts";

// Covers: node/host/upgrade/ node/core/full-stop node/storage/ state/replay-rules

testFullStop("7ce84b8");
