/**
 * `cipherlog completion`: prints a shell script that completes commands and options. The script holds a table of the commands,
 * so completing starts no process and needs no cluster. Everything else is completed as a file name.
 */
import { Argument, type Command } from 'commander'
import type { CliCommand } from '../session/context.ts'
import { pathOf, visibleTree } from './format-help.ts'

/** The words that may follow a command. Subcommands and options have the form `word:description`. */
interface Completions {
  readonly path: string
  readonly subcommands: readonly string[]
  readonly options: readonly string[]
  /** The options whose next word is their value, and therefore not a subcommand. */
  readonly valued: readonly string[]
}

const scripts = { bash, zsh, fish }

export function addCompletion(program: CliCommand): void {
  program
    .command('completion')
    .description('print a completion script for bash, zsh or fish')
    .addArgument(new Argument('<shell>', 'the shell').choices(Object.keys(scripts)))
    .onClosedPipe('stop')
    .handle(
      async ({ stdout }, shell: keyof typeof scripts) =>
        void stdout.write(scripts[shell](visibleTree(program).map(completionsOf))),
    )
}

function completionsOf(command: Command): Completions {
  const help = command.createHelp()
  const all = [...help.visibleOptions(command), ...help.visibleGlobalOptions(command)]
  const choices = command.registeredArguments.flatMap(({ argChoices = [] }) => argChoices)
  return {
    path: pathOf(command),
    subcommands: [
      ...help.visibleCommands(command).map((each) => `${each.name()}:${help.subcommandDescription(each)}`),
      ...choices.map((choice) => `${choice}:`),
    ],
    options: all.map(({ long, description }) => `${long}:${description}`),
    valued: all.filter(({ required }) => required).flatMap(({ short, long }) => [short ?? [], long ?? []].flat()),
  }
}

/** Works in all three shells, for text without backslashes. */
const quoted = (text: string): string => `'${text.replaceAll("'", `'\\''`)}'`
const list = (items: readonly string[]): string => items.map(quoted).join(' ')
const withoutDescription = (item: string): string => item.split(':')[0]!

/** Uses no associative arrays, which the bash 3.2 of macOS lacks. */
function bash(table: readonly Completions[]): string {
  const words = (items: readonly string[]): string => quoted(items.map(withoutDescription).join(' '))
  const cases = table.map(
    ({ path, subcommands, options, valued }) =>
      `    ${quoted(path)}) subcommands=${words(subcommands)} options=${words(options)} valued=${words(valued)} ;;`,
  )
  return `_cipherlog_enter() {
  case $1 in
${cases.join('\n')}
    *) subcommands= ;;
  esac
}

_cipherlog() {
  local current=cipherlog subcommands options valued word is_value= i
  _cipherlog_enter "$current"
  for ((i = 1; i < COMP_CWORD; i++)); do
    word=\${COMP_WORDS[i]}
    # Bash splits --dir=folder into three words.
    if [[ $word == = ]]; then is_value=1
    elif [[ -n $is_value ]]; then is_value=
    elif [[ " $valued " == *" $word "* ]]; then is_value=1
    elif [[ $word != -* ]]; then current+=" $word"; _cipherlog_enter "$current"
    fi
  done
  word=\${COMP_WORDS[COMP_CWORD]}
  if [[ -n $is_value ]]; then COMPREPLY=()
  elif [[ $word == -* ]]; then COMPREPLY=($(compgen -W "$options" -- "$word"))
  else COMPREPLY=($(compgen -W "$subcommands" -- "$word"))
  fi
}

complete -o default -F _cipherlog cipherlog
`
}

function zsh(table: readonly Completions[]): string {
  const cases = table.map(
    ({ path, subcommands, options, valued }) =>
      `    ${quoted(path)}) subcommands=(${list(subcommands)}) flags=(${list(options)}) valued=(${list(valued)}) ;;`,
  )
  return `#compdef cipherlog

_cipherlog_enter() {
  case $1 in
${cases.join('\n')}
    *) subcommands=() ;;
  esac
}

_cipherlog() {
  local current=cipherlog word is_value=
  local -a subcommands flags valued
  _cipherlog_enter $current
  for word in "\${(@)words[2,CURRENT-1]}"; do
    if [[ -n $is_value ]]; then is_value=
    elif (( \${valued[(Ie)$word]} )); then is_value=1
    elif [[ $word != -* ]]; then current+=" $word"; _cipherlog_enter $current
    fi
  done
  if [[ -n $is_value ]]; then _files
  elif [[ $PREFIX == -* ]]; then _describe option flags
  else _describe command subcommands || _files
  fi
}

# The file is either loaded from fpath as the function itself, or sourced.
if [[ $funcstack[1] == _cipherlog ]]; then _cipherlog "$@"; else compdef _cipherlog cipherlog; fi
`
}

function fish(table: readonly Completions[]): string {
  const cases = table.map(
    ({ path, subcommands, options, valued }) =>
      `      case ${quoted(path)}\n        set subcommands ${list(subcommands)}; set options ${list(options)}; set valued ${list(valued)}`,
  )
  return `function __cipherlog_complete
  set -l current; set -l subcommands; set -l options; set -l valued; set -l is_value
  set -l words (commandline -opc)
  set words[1] cipherlog
  for word in $words
    if set -q is_value[1]
      set is_value
      continue
    else if contains -- $word $valued
      set is_value 1
      continue
    else if string match -q -- '-*' $word
      continue
    end
    set -a current $word
    switch "$current"
${cases.join('\n')}
      case '*'
        set subcommands
    end
  end
  set -l word (commandline -ct)
  if set -q is_value[1]
    __fish_complete_path "$word"
  else if string match -q -- '-*' "$word"
    string replace -- : \\t $options
  else if set -q subcommands[1]
    string replace -- : \\t $subcommands
  else
    __fish_complete_path "$word"
  end
end

complete -c cipherlog -f -a '(__cipherlog_complete)'
`
}
