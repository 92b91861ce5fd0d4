/**
 * Carries the operator's settings in `node.toml` over to the nodes of a restore.
 *
 * Invariant: each setting of an old node is kept, or a warning names it.
 */
import { existsSync } from 'node:fs'
import { cp, mkdir, readdir, readFile, realpath } from 'node:fs/promises'
import { dirname, isAbsolute, join, resolve, sep } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { formerArchiveWarning } from '@cipherlog/cluster/members/former-archives'
import { shown } from '@cipherlog/common/shown-path'
import { decodeFileText } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { parse, type TomlTable } from 'smol-toml'

interface OldNode {
  readonly folder: string
  readonly settings: TomlTable
}

export interface CarriedSettings {
  /** For each new node. */
  readonly settings: readonly TomlTable[]
  readonly warnings: readonly string[]
}

/** These mean the same on every host. */
const portable = ['allowed_origins', 'witnesses', 'witnesses_required', 'storage', 'tuning', 'mirror']

/**
 * Reads the settings of the nodes that were set aside last, and copies the files that they name in their folders.
 * @param folders - those of the new nodes. Each takes after the old node of the same rank, and further ones after the first.
 * @param areLocal - false if the new nodes run on other hosts, where the old paths mean nothing.
 */
export async function carrySettings(
  directory: string,
  folders: readonly string[],
  areLocal: boolean,
): Promise<CarriedSettings> {
  const warnings = new Set<string>()
  const old = await readOldNodes(directory, warnings)
  if (old.length === 0) {
    const warning =
      'No old node.toml is here, so the new nodes have default settings, with which pages of any origin may write. Before you start them, add your own, such as allowed_origins, [tls], [archive] and [mirror]. Their keys are in files, and not in a token.'
    return { settings: folders.map(() => ({})), warnings: [...warnings, warning] }
  }
  const settings: TomlTable[] = []
  for (const [i, folder] of folders.entries()) {
    const node = old[i] ?? old[0]!
    const kept = Object.fromEntries(Object.entries(node.settings).filter(([key]) => portable.includes(key)))
    settings.push({ ...kept, ...(areLocal ? await carryLocal(node, folder, i < old.length) : {}) })
  }
  for (const [i, node] of old.entries()) {
    const kept = settings[i] ?? settings[0]!
    const left = Object.entries(node.settings).filter(
      ([key, value]) => !isGenerated(key, value) && !isDeepStrictEqual(kept[key], value),
    )
    if (left.length === 0) continue
    const token = 'token' in node.settings ? ' The new keys are in a file, and not in a token.' : ''
    warnings.add(
      `These settings of ${shown(join(node.folder, 'node.toml'))} were not carried over: ${left.map(([key]) => key).join(', ')}. Compare it with the new file before you start the nodes.${token}`,
    )
  }
  for (const node of old) {
    const { place, location = place } = (node.settings['archive'] ?? {}) as TomlTable
    if (typeof location === 'string') warnings.add(formerArchiveWarning(location))
  }
  if (settings.some((each) => 'mirror' in each)) {
    warnings.add(
      'The old mirrors no longer grow, and still show the lost writes. Give auditors the URLs that the new nodes log.',
    )
  }
  return { settings, warnings: [...warnings] }
}

/** Whether a command has written the setting, and not the operator. */
function isGenerated(key: string, value: unknown): boolean {
  const defaults: TomlTable = { data_dir: 'data', machines_dir: 'machines' }
  if (key === 'keys_file') return value === 'node.keys' || value === 'node.keys.pem'
  if (key === 'listen') return Object.values(value as object).every((each) => String(each).startsWith('127.0.0.1:'))
  return ['genesis_file', 'join', 'peers'].includes(key) || defaults[key] === value
}

/** The settings with paths. An old and a new folder have the same depth, so a path that leaves them stays valid. */
async function carryLocal(
  { folder: from, settings }: OldNode,
  to: string,
  isOnlySuccessor: boolean,
): Promise<TomlTable> {
  const { archive, tls, log } = settings as Partial<Record<string, TomlTable>>
  const isInside = (path: string): boolean => !isAbsolute(path) && resolve(from, path).startsWith(from + sep)
  const kept: TomlTable = archive === undefined ? {} : { archive }
  const files = Object.values(tls ?? {}).filter((path) => typeof path === 'string')
  // A node does not start without these files.
  if (tls !== undefined && files.every((path) => existsSync(resolve(isInside(path) ? from : to, path)))) {
    for (const path of files.filter(isInside)) {
      await mkdir(dirname(join(to, path)), { recursive: true })
      // A link to a certificate that is renewed elsewhere must stay a link.
      const isLink = !(await realpath(join(from, path))).startsWith((await realpath(from)) + sep)
      await cp(join(from, path), join(to, path), isLink ? { verbatimSymlinks: true } : { dereference: true })
    }
    kept['tls'] = tls
  }
  if (log !== undefined) {
    const { file, ...others } = log
    const isOwn = typeof file === 'string' && isInside(file)
    if (isOwn) await mkdir(dirname(join(to, file)), { recursive: true })
    // Two nodes must not write to one file.
    kept['log'] = isOwn || isOnlySuccessor ? log : others
  }
  return kept
}

/** A restore that was killed may have set aside a folder without settings, so older ones are searched too. */
async function readOldNodes(directory: string, warnings: Set<string>): Promise<OldNode[]> {
  for (const generation of (await numbersIn(directory, /^nodes\.(\d+)$/)).toReversed()) {
    const parent = join(directory, `nodes.${generation}`)
    const nodes: OldNode[] = []
    for (const number of await numbersIn(parent, /^([1-9]\d?)$/)) {
      const folder = join(parent, String(number))
      try {
        const bytes = await unlessMissing(readFile(join(folder, 'node.toml')))
        if (bytes !== undefined) nodes.push({ folder, settings: parse(decodeFileText(bytes).text) })
      } catch (error) {
        // The disk may be damaged, which is why there is a restore.
        const [reason] = (error as Error).message.split('\n')
        warnings.add(
          `${shown(join(folder, 'node.toml'))} cannot be read (${reason}), so its settings were not carried over.`,
        )
      }
    }
    if (nodes.length > 0) return nodes
  }
  return []
}

async function numbersIn(folder: string, pattern: RegExp): Promise<number[]> {
  const names = await readdir(folder)
  return names
    .flatMap((name) => pattern.exec(name)?.[1] ?? [])
    .map(Number)
    .sort((a, b) => a - b)
}
