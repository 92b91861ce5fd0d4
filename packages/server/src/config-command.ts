/** `cipherlog-node config check`: the settings of a node, and whether it would start with them. */
import type { Command } from 'commander'
import { checkConfig, type ConfigCheck } from './host/config-check.ts'
import { addConfigFlags } from './host/config/config.ts'
import { exitCodeOf } from './host/exit-codes.ts'

export function addConfigCommand(program: Command): void {
  const check = program
    .command('config')
    .description('the settings of a node')
    .command('check')
    .description('show every setting and where it comes from, and all errors that a start would give; changes nothing')
    .option('--config <file>', 'configuration file (TOML); this and all other options are as for run')
    .option('--json', 'for programs')
  const flags = addConfigFlags(check)
  check.action(async ({ config: file, json = false }: { config?: string; json?: boolean }) => {
    const result = await checkConfig({ file, env: process.env, flags: flags() })
    console.log(json ? JSON.stringify(asJson(result)) : asText(result))
    const [first] = result.problems
    if (first !== undefined) process.exitCode = exitCodeOf(first)
  })
}

const asJson = ({ settings, problems, warnings, isRunning }: ConfigCheck) => ({
  settings,
  problems: problems.map(({ code, message, details }) => ({ code, message, details })),
  warnings,
  isRunning,
})

function asText({ settings, problems, warnings, isRunning }: ConfigCheck): string {
  const rows = settings.map(({ setting, value, from }) => [setting, shown(value), from])
  const widths = [0, 1].map((column) => Math.max(0, ...rows.map((row) => row[column]!.length)))
  const end = isRunning
    ? 'A node runs with these keys, so its ports were not tested.'
    : problems.length === 0
      ? 'A node can start with these settings.'
      : 'A node does not start with these settings.'
  return [
    ...rows.map((row) => row.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join('  ')),
    '',
    ...warnings.map((warning) => `Warning: ${warning}${warning.endsWith('?') ? '' : '.'}`),
    ...problems.map(({ code, message }) => `${code}: ${message}`),
    end,
  ].join('\n')
}

/** A list is shown by its length, because its items do not fit into a table. */
const shown = (value: unknown): string => (Array.isArray(value) ? `${value.length} listed` : String(value))
