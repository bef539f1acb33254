import { describe, expect, it } from "vitest";
import { nodeId } from "../../state/ids.ts";
import { identityFrom } from "./admission.ts";

const self = nodeId("joiner");
const secret = new Uint8Array(32);
const admission = { clusterId: "c1", raftId: 7, peers: [], memberSecret: "bWVtYmVy" };
const answer = Buffer.from(JSON.stringify(admission));
const found = (address: string): unknown =>
  identityFrom(self, answer, secret, { id: nodeId("server"), address }).joinAddress;

describe("the address by which a node joined", () => {
  it("is kept if it is a host name, which still leads to the node after a move", () => {
    for (const kind of ["dns", "dns4", "dns6", "dnsaddr"]) {
      const address = `/${kind}/first.example/tcp/7400`;
      expect(found(address)).toEqual({ id: "server", address });
    }
  });

  it("is kept if it is an IP address, which the member itself may not know", () => {
    const address = "/ip4/203.0.113.1/tcp/17400";
    expect(found(address)).toEqual({ id: "server", address });
  });
});
