/*
 * Each script sends the words after `orch` to `orch completion SHELL --candidates`, one in a line,
 * and ends with the word under the cursor. They go to stdin, so that orch does not take them for
 * its own options. Without candidates, the shell completes the names of files.
 */

export const SCRIPTS = {
  bash: `_orch() {
  local word rest
  COMPREPLY=()
  while IFS=$'\\t' read -r word rest; do COMPREPLY+=("$word"); done < <(
    printf '%s\\n' "\${COMP_WORDS[@]:1:COMP_CWORD}" | orch completion bash --candidates 2>/dev/null
  )
}
complete -o default -F _orch orch`,

  zsh: `#compdef orch
_orch() {
  local -a found
  found=(\${(f)"$(printf '%s\\n' "\${(@)words[2,CURRENT]}" | orch completion zsh --candidates 2>/dev/null)"})
  found=("\${(@)found/$'\\t'/:}")
  if (( $#found )); then _describe orch found; else _files; fi
}
if [[ $funcstack[1] == _orch ]]; then _orch "$@"; else compdef _orch orch; fi`,

  fish: `function __orch_candidates
    set -l current (commandline --current-token --cut-at-cursor)
    set -l before (commandline --current-process --tokenize --cut-at-cursor)
    printf '%s\\n' $before[2..] "$current" | orch completion fish --candidates 2>/dev/null
end
complete --command orch --no-files --arguments '(__orch_candidates | string match "*"; or __fish_complete_path (commandline --current-token))'`,
} as const;

export type Shell = keyof typeof SCRIPTS;
