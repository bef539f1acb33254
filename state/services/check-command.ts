/** Returns the program and the arguments of a `test`, which begins with CMD or CMD-SHELL. */
export function argvOfTest([kind, ...words]: readonly string[]): readonly string[] {
  return kind === "CMD-SHELL" ? ["/bin/sh", "-c", ...words] : words;
}
