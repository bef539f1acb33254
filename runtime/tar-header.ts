import tar from "tar-stream";

export type TarHeader = Parameters<tar.Pack["entry"]>[0];
export type TarContent = tar.ExtractEvents["entry"][1];

/** The blocks before the content of an entry. The caller adds that, so that it sees its errors. */
export async function* tarHeader(header: TarHeader): AsyncIterable<Uint8Array> {
  const pack = tar.pack();
  pack.entry(header);
  await new Promise<void>((resolve) => pack.once("readable", resolve));
  for (let block = pack.read(); block instanceof Uint8Array; block = pack.read()) yield block;
}
