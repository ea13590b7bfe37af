/**
 * Shell completion. The shell's script calls the tool's hidden `__complete` command, which uses the protocol of Go's
 * cobra package: one candidate per line with its description, followed by a numeric directive for the shell.
 */
import { command, firstPositionalIndex, type Command } from "./command.js";
import { FlagSet } from "./flags.js";
import { print, printError } from "./output.js";

/** cobra's completion directives: whether the shell may fall back to completing file names. */
const Directive = { Default: 0, NoFiles: 4 } as const;

interface Candidates {
  /** One candidate per line, optionally followed by a tab and a description. */
  readonly lines: readonly string[];
  readonly directive: number;
}

function flagNames(found: Command, typed: string): string[] {
  const offered = new FlagSet();
  offered.add(found.spec.extensionFlags ?? {});
  for (const { name, flag } of [...visible(found.ownFlags()), ...visible(found.inheritedFlags())])
    offered.add({ [name]: flag });
  return offered
    .entries()
    .flatMap(({ name, flag: { short, usage } }) => [
      `--${name}\t${usage}`,
      ...(short !== "" && typed === "-" ? [`-${short}\t${usage}`] : []),
    ])
    .filter((line) => line.startsWith(typed));
}

const visible = (set: FlagSet): ReturnType<FlagSet["entries"]> => set.entries().filter(({ isHidden }) => !isHidden);

/**
 * Returns the completion candidates. `typed` is the word being completed, possibly empty; `before` holds the preceding
 * words.
 */
export function candidates(root: Command, before: readonly string[], typed: string): Candidates {
  const { command: found, rest } = root.find(before);
  const all = found.allFlags();
  if (found === root && firstPositionalIndex(rest, all) !== -1) return { lines: [], directive: Directive.Default };
  const last = before.at(-1) ?? "";
  const isValue = last.startsWith("-") && last !== "--" && all.consumesNextArg(last);
  if (isValue || /^--[^=]+=/.test(typed)) {
    const name = (isValue ? last : typed).replace(/^--?/, "").replace(/=.*$/s, "");
    const flag = all.entries().find((entry) => entry.name === name || entry.flag.short === name)?.flag;
    // The shell filters out choices that do not start with the typed text.
    return { lines: flag?.choices ?? [], directive: Directive.Default };
  }
  if (typed.startsWith("-")) return { lines: flagNames(found, typed), directive: Directive.NoFiles };
  const choices = found.spec.choices?.filter((choice) => choice.startsWith(typed));
  if (choices !== undefined)
    return rest.length === 0
      ? { lines: choices, directive: Directive.NoFiles }
      : { lines: [], directive: Directive.Default };
  const parent = found.name === "help" ? root.find(rest).command : found;
  const subcommands = parent.commands.filter(({ name, spec }) => name.startsWith(typed) && spec.isHidden !== true);
  const lines = subcommands.map(({ name, spec }) => `${name}\t${spec.short}`).sort();
  return { lines, directive: parent.commands.length > 0 ? Directive.NoFiles : Directive.Default };
}

/** Handles `__complete WORD…`. Returns false if `args` are not a completion request. */
export function complete(root: Command, args: readonly string[]): boolean {
  const [name, ...words] = args;
  if (name !== "__complete" && name !== "__completeNoDesc") return false;
  const { lines, directive } = candidates(root, words.slice(0, -1), words.at(-1) ?? "");
  const shown = name === "__complete" ? lines : lines.map((line) => line.split("\t")[0]!);
  print(`${shown.map((line) => `${line}\n`).join("")}:${directive}\n`);
  const meaning = directive === Directive.NoFiles ? "ShellCompDirectiveNoFileComp" : "ShellCompDirectiveDefault";
  printError(`Completion ended with directive: ${meaning}\n`);
  return true;
}

const scripts: Readonly<Record<string, (tool: string) => string>> = {
  bash: (tool) => `# bash completion for ${tool}
_${tool}() {
  local line="\${COMP_LINE:0:COMP_POINT}" words output current
  read -ra words <<<"$line"
  [[ "$line" == *[[:space:]] ]] && words+=("")
  output=$("\${words[0]}" __completeNoDesc "\${words[@]:1}" 2>/dev/null) || return
  current="\${words[-1]}"
  [[ "$current" == --*=* ]] && current="\${current#*=}"
  mapfile -t COMPREPLY < <(compgen -W "\${output%:*}" -- "$current")
  [[ "\${output##*:}" == ${Directive.NoFiles} ]] && compopt +o default
}
complete -o default -F _${tool} ${tool}
`,
  zsh: (tool) => `#compdef ${tool}
_${tool}() {
  setopt localoptions extendedglob
  local -a lines found
  local line
  lines=("\${(@f)$("\${words[1]}" __complete "\${(@)words[2,CURRENT]}" 2>/dev/null)}")
  compset -P '--[^=]##='
  for line in "\${(@)lines[1,-2]}"; do
    found+=("\${\${line//:/\\\\:}/$'\\t'/:}")
  done
  if (( $#found )); then
    _describe ${tool} found
  elif [[ "\${lines[-1]}" != ":${Directive.NoFiles}" ]]; then
    _files
  fi
}
if [[ "\${funcstack[1]}" == "_${tool}" ]]; then
  _${tool}
else
  compdef _${tool} ${tool}
fi
`,
  fish: (tool) => `# fish completion for ${tool}
function __${tool}_complete
  set -l words (commandline -opc)
  set -l current (commandline -ct)
  set -l lines ($words[1] __complete $words[2..-1] "$current" 2>/dev/null)
  set -l flag (string match -r -- '^--[^=]+=' "$current")
  if test (count $lines) -gt 1
    for line in $lines[1..-2]
      printf '%s%s\\n' "$flag" "$line"
    end
  else if test "$lines[-1]" != ":${Directive.NoFiles}"
    for path in (__fish_complete_path (string replace -- "$flag" '' "$current"))
      printf '%s%s\\n' "$flag" "$path"
    end
  end
end
complete -c ${tool} -f -a '(__${tool}_complete)'
`,
  powershell: (tool) => `# powershell completion for ${tool}
Register-ArgumentCompleter -Native -CommandName '${tool}' -ScriptBlock {
  param($current, $line, $position)
  $words = @($line.CommandElements | Select-Object -Skip 1 | ForEach-Object { "$_" })
  if ($current -eq '') { $words += '""' }
  $lines = @(& ${tool} __complete @words 2>$null)
  $lines | Select-Object -SkipLast 1 | ForEach-Object {
    $name, $about = $_ -split "\`t", 2
    if (-not $about) { $about = $name }
    [System.Management.Automation.CompletionResult]::new($name, $name, 'ParameterValue', $about)
  }
}
`,
};

/** Returns a tool's `completion` command, which prints the script for a shell. */
export function completionCommand(tool: string, group?: string): Command {
  return command({
    use: "completion [bash|zsh|fish|powershell]",
    short: "Prints a script that sets up tab completion in a shell",
    long: longText(tool),
    omitsFlagsInUseLine: true,
    choices: Object.keys(scripts),
    ...(group === undefined ? {} : { group }),
    run: ({ args }) => print(scripts[args[0]!]!(tool)),
  });
}

const longText = (tool: string): string => `Prints a script that sets up tab completion in a shell.

The script asks ${tool} for the candidates, so it stays valid after an upgrade. Add the line for your shell to its
startup file:

  ~/.bashrc                    source <(${tool} completion bash)
  ~/.zshrc, after compinit     source <(${tool} completion zsh)
  ~/.config/fish/config.fish   ${tool} completion fish | source
  $PROFILE                     Invoke-Expression (${tool} completion powershell | Out-String)`;
