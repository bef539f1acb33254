import type { DataOf } from "../schemas/data.ts";
import { networkRecordSchema } from "../schemas/network.ts";
import { plainRows, type TableDescriptor } from "../collections/table.ts";

export interface NetworkRecord extends DataOf<typeof networkRecordSchema> {}

export const NETWORKS: TableDescriptor<string, NetworkRecord> = {
  name: "networks",
  keyOf: ({ name }) => name,
  format: plainRows<NetworkRecord>(networkRecordSchema),
  hashedText: JSON.stringify,
};
