import type { View } from "../../contract/page.ts";

export type ViewOf<Kind extends View["kind"]> = Extract<View, { kind: Kind }>;
