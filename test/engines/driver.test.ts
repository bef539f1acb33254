import { dockerSetup } from "../compliance/engine-setups.ts";
import { engineSuite } from "../compliance/engine.ts";

engineSuite(dockerSetup);
