/** docs/reference/configuration.md, from the schema of `node.toml`, the comments of its example, and the variables. */
import { z } from 'zod'
import { configKeys, settingsSchema } from '../../packages/server/src/host/config/config.ts'
import { liveSettings } from '../../packages/server/src/host/config/reload.ts'
import { code, memberSections, membersOf, prose, read, table } from './sources.ts'

type Schema = z.core.JSONSchema.JSONSchema

export const variables = membersOf('packages/server/src/host/config/variables.ts', 'Variable')

/** Sets the names of settings, variables, tables and choices as code. */
const withCode = (text: string): string => text.replaceAll(/\b\w+_\w+|\b[a-z]+[A-Z]\w+|\[\w+\]/g, code)

/** The comment above each table and key of the example, by path. A table or key may itself be commented out. */
function exampleComments(): Map<string, string> {
  const comments = new Map<string, string>()
  let [prefix, lines] = ['', [] as string[]]
  for (const line of read('packages/server/cipherlog-node.example.toml').split('\n')) {
    const [, header, key] = /^(?:# )?(?:\[+(\w+)\]+$|(\w+) = )/.exec(line) ?? []
    const path = header ?? (key === undefined ? undefined : prefix + key)
    if (header !== undefined) prefix = `${header}.`
    if (path !== undefined && lines.length > 0) comments.set(path, withCode(lines.join(' ')))
    lines = path === undefined && line.startsWith('# ') ? [...lines, line.slice(2)] : []
  }
  return comments
}

const shown = (value: unknown): string => code(typeof value === 'string' ? value : JSON.stringify(value))
const number = (value: number): string => value.toLocaleString('en-US')

function valuesOf({ enum: choices, minimum, maximum = Number.MAX_SAFE_INTEGER }: Schema): string {
  if (choices !== undefined) return choices.map(shown).join(', ')
  if (minimum === undefined) return ''
  return maximum === Number.MAX_SAFE_INTEGER ? `from ${number(minimum)}` : `${number(minimum)} to ${number(maximum)}`
}

function settingSections(): string[] {
  const comments = exampleComments()
  const root = z.toJSONSchema(settingsSchema, { io: 'input' })
  const tables = Map.groupBy(configKeys, ({ path }) => /^(\w+)\./.exec(path)?.[1] ?? '')
  return [...tables].flatMap(([name, keys]) => {
    const { properties, required = [] } = name === '' ? root : (root.properties![name] as Schema)
    const needed = name === '' || root.required!.includes(name) ? 'required' : 'required with this table'
    const rows = keys.map(({ path, value }) => {
      const key = path.split('.').at(-1)!
      const schema = properties![key] as Schema
      const about = comments.get(path)
      if (about === undefined) throw new Error(`Give ${path} a comment in cipherlog-node.example.toml.`)
      const fallback = schema.default === undefined ? '' : shown(schema.default)
      const values = valuesOf(schema) || (value === '<json>' ? 'list' : value.slice(1, -1).replace('|', ' or '))
      const reload = liveSettings.has(path) ? ' A reload applies it.' : ''
      return [code(key), values, required.includes(key) ? needed : fallback, about + reload]
    })
    const about = comments.get(name)
    return [
      name === '' ? '### Top level' : `### ${code(`[${name}]`)}`,
      ...(about === undefined ? [] : [prose(about)]),
      table(['setting', 'values', 'default', 'meaning'], rows),
    ]
  })
}

export const configuration = (): string[] => [
  '# Configuration',
  'This page lists the settings of a node, and the environment variables of all programs.',
  '## Settings of a node',
  `A node reads the TOML file that \`--config\` names, usually \`node.toml\`. Paths in that file are relative to it. A variable overrides the file,
and a flag overrides both: \`api\` in the table \`[listen]\` is also \`CIPHERLOG_LISTEN_API\` and \`--listen-api\`. A variable or flag gives a list as JSON.
\`cipherlog-node config check --config FILE\` shows the value and the source of each setting.`,
  `A changed setting needs a restart, unless its row says that a [reload](../operating/deploy.md#change-settings) applies it. Limits, quotas and
rules that decide verdicts are stored on the log instead, so that all replicas and auditors use the same values.`,
  ...settingSections(),
  '## Environment variables',
  ...memberSections('###', 'variable', variables),
  '## Which cluster is used',
  membersOf('packages/client/src/node/choose-cluster.ts', 'ClusterOrder')
    .map(({ about }) => `- ${about}`)
    .join('\n'),
  `Without \`--dir\` or an argument, a command or \`Cipherlog.open\` fails with \`ERR_DIRECTORY\` if the folder holds one cluster and the secret
of the environment names another.`,
]
