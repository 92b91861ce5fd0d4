/**
 * The layout of `--help`: commands grouped by task, then options, notes and examples.
 *
 * Scripts find commands as the lines that are indented by two spaces below `Commands:`. The titles of the groups are therefore
 * indented by one space, and are not commander's help groups, which would replace that heading.
 */
import type { Command, Help, HelpConfiguration, Option } from 'commander'
import { examples } from './examples.ts'

/** Titles and members of the groups of a command's subcommands, in the order of the help. */
const groups: Readonly<Record<string, Readonly<Record<string, readonly string[]>>>> = {
  cipherlog: {
    'Read and write': [
      'put',
      'get',
      'list',
      'find',
      'sql',
      'history',
      'delete',
      'append',
      'count',
      'add',
      'read',
      'log',
      'watch',
    ],
    'Manage data': ['apply', 'namespaces', 'indexes', 'files', 'import', 'export', 'undo', 'erase', 'resume'],
    'Connect other programs': ['agent', 'bridge'],
    'Run a cluster': ['up', 'down', 'status', 'doctor', 'init', 'cluster', 'kubernetes', 'node', 'backup', 'restore'],
    'Manage access and keys': ['clients', 'join', 'keys', 'kit', 'operators'],
    Verify: ['verify', 'disclose', 'receipt', 'audit', 'witness', 'demo'],
    'Only for polls': ['trustees', 'polls'],
    'Only for Groth16 circuits': ['circuits', 'ceremony'],
  },
  'cipherlog keys': {
    'Create and list': ['list', 'create'],
    Rotate: ['rotate', 'rotation-policy', 'rotate-due'],
    'Phase out an old version': ['rewrap', 'rekey', 'retire', 'destroy'],
    'Respond to a leak': ['revoke', 'rotate-names', 'change-passphrase'],
  },
}

/** The words that run a command, such as `cipherlog keys rotate`. */
export function pathOf(command: Command): string {
  return command.parent === null ? command.name() : `${pathOf(command.parent)} ${command.name()}`
}

/** The subcommands that the help lists, by group. A command without groups has one group without a title. */
export function groupsOf(command: Command, help: Help = command.createHelp()): [title: string, commands: Command[]][] {
  const visible = help.visibleCommands(command)
  const titled = Object.entries(groups[pathOf(command)] ?? {}).map(([title, names]): [string, Command[]] => [
    title,
    names.map((name) => visible.find((each) => each.name() === name)!),
  ])
  const rest = visible.filter((each) => !titled.some(([, members]) => members.includes(each)))
  return rest.length === 0 ? titled : [...titled, [titled.length === 0 ? '' : 'Other', rest]]
}

/** The command and all commands below it that are not hidden, in the order of the help. */
export function visibleTree(command: Command): Command[] {
  const children = groupsOf(command).flatMap(([, members]) => members)
  // Commander's own `help` is not among `commands`.
  return [command, ...children.filter((child) => command.commands.includes(child)).flatMap(visibleTree)]
}

/** Appends its examples to the help of each command. */
export function addExamples(program: Command): void {
  for (const command of visibleTree(program)) {
    const lines = examples[pathOf(command)] ?? []
    if (lines.length > 0) command.addHelpText('after', `\nExamples:\n${lines.map((line) => `  ${line}`).join('\n')}`)
  }
}

export const helpLayout: HelpConfiguration = {
  showGlobalOptions: true,
  formatHelp,
  optionDescription,
  commandUsage: (command) => `${pathOf(command)} ${command.usage()}`,
  subcommandTerm: (command) => command.name(),
}

type Row = readonly [term: string, description: string]

function formatHelp(command: Command, help: Help): string {
  const lines = (rows: readonly Row[], aligned = rows): string[] => {
    const width = Math.max(...aligned.map(([term]) => term.length))
    return rows.map(([term, description]) => help.formatItem(term, width, description, help))
  }
  const section = (title: string, body: readonly string[]): string[] => (body.length === 0 ? [] : [title, ...body, ''])
  const commandRow = (each: Command): Row => [help.subcommandTerm(each), help.subcommandDescription(each)]
  const optionRow = (option: Option): Row => [option.flags, help.optionDescription(option)]
  const allCommands = help.visibleCommands(command).map(commandRow)
  const commands = groupsOf(command, help).flatMap(([title, members]) => [
    ...(title === '' ? [] : ['', ` ${title}`]),
    ...lines(members.map(commandRow), allCommands),
  ])
  const parameters = help.visibleArguments(command).map((each): Row => [each.name(), help.argumentDescription(each)])
  return [
    `Usage: ${help.commandUsage(command)}`,
    '',
    help.boxWrap(sentenceOf(command), help.helpWidth ?? 80),
    '',
    ...section('Commands:', commands),
    ...section('Arguments:', lines(parameters)),
    ...section('Options:', lines(help.visibleOptions(command).map(optionRow))),
    ...section('Global Options:', lines(help.visibleGlobalOptions(command).map(optionRow))),
  ].join('\n')
}

/** The description of a command as a sentence. */
export function sentenceOf(command: Command): string {
  const text = command.description()
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`
}

/** Shows a default as a person would type it, and omits the empty list of an option that may be repeated. */
function optionDescription({ description, mandatory, defaultValue, defaultValueDescription }: Option): string {
  const shown =
    defaultValueDescription ?? String((defaultValue as string | number | readonly string[] | undefined) ?? '')
  return `${description}${mandatory ? ' (required)' : ''}${shown === '' ? '' : `; default: ${shown}`}`
}
