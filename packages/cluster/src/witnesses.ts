/**
 * The outside witnesses of a cluster: a tlog-policy file in its folder (https://c2sp.org/tlog-policy), from which every
 * `node.toml` and the trust policy are made.
 */
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readText, readTrustPolicy, replaceContent } from '@cipherlog/common/files'
import { CipherlogError, decodeAsciiFile, majorityOf } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { encodeTrustPolicy } from '@cipherlog/registry'
import { parse, stringify } from 'smol-toml'
import { parsePolicyLines } from './policy-lines.ts'
import { clusterFiles } from './layout.ts'

/** As `node.toml` has it. */
export interface WitnessSettings {
  readonly witnesses_required: number
  readonly witnesses: readonly { readonly vkey: string; readonly url: string }[]
}

const fileName = 'witnesses'

/**
 * Reads witnesses with their URLs, and how many must sign. If the file has no quorum, that is a majority.
 * @throws CipherlogError `ERR_FILE` if its quorum is not a plain threshold of all witnesses.
 */
export function parseWitnesses(text: string, file: string): WitnessSettings {
  const { witnesses, groups, quorums } = parsePolicyLines(text, file)
  const [quorum] = quorums
  const bad = (what: string): CipherlogError => new CipherlogError('ERR_FILE', `${file} ${what}`)
  if (witnesses.length === 0) throw bad('names no witness; `cipherlog witness init` prints the line for one.')
  const list = witnesses.map(({ name, vkey, url }) => {
    if (url === undefined) throw bad(`has no URL for ${name}; put it at the end of the line.`)
    return { vkey, url }
  })
  if (quorums.length > 1) throw bad('has two quorums; leave one.')
  const names = witnesses.map(({ name }) => name)
  const group = quorum === undefined ? undefined : (groups.get(quorum) ?? { required: 1, members: [quorum] })
  if (group !== undefined && group.members.toSorted().join('\n') !== names.toSorted().join('\n')) {
    throw bad(
      'has a quorum that is not a group of all witnesses; nodes and clients support only a number of required signatures.',
    )
  }
  return { witnesses_required: group?.required ?? majorityOf(list.length), witnesses: list }
}

/** The lines to add to the `node.toml` of a node on another host. */
export function linesForHosts({ witnesses, witnesses_required: required }: WitnessSettings): string {
  const lines = `At its end:\n\n${stringify({ witnesses })}`
  if (required === majorityOf(witnesses.length)) return lines
  // A key that belongs to no table must precede all tables.
  return `Before its first table:\n\n${stringify({ witnesses_required: required })}\n${lines}`
}

/** The witnesses of the cluster in a folder, for the `node.toml` of a new node; nothing if there are none. */
export async function witnessesIn(directory: string): Promise<Partial<WitnessSettings>> {
  const file = join(directory, fileName)
  const text = await unlessMissing(readFile(file).then(decodeAsciiFile))
  return text === undefined ? {} : parseWitnesses(text, file)
}

/**
 * Lets the nodes in a cluster's folder ask these witnesses, and the clients of this folder demand their signatures. Nodes
 * that run read their settings again on SIGHUP.
 * @returns the `node.toml` files that were changed.
 */
export async function useWitnesses(
  directory: string,
  file: string,
): Promise<{ readonly settings: WitnessSettings; readonly changed: readonly string[] }> {
  const text = await readText(file)
  const settings = parseWitnesses(text, file)
  const policyFile = join(directory, clusterFiles.trustPolicy)
  const trustPolicy = await readTrustPolicy(policyFile)
  const policy = encodeTrustPolicy({
    ...trustPolicy,
    witnesses: settings.witnesses.map(({ vkey }) => vkey),
    witnessesRequired: settings.witnesses_required,
  })
  await replaceContent(join(directory, fileName), text)
  const changed = await configsIn(directory)
  for (const path of changed) await replaceContent(path, withWitnesses(await readText(path), settings))
  await replaceContent(policyFile, policy)
  return { settings, changed }
}

/** Keeps the comments of the file, unless it already has witnesses, which must be replaced. */
function withWitnesses(config: string, settings: WitnessSettings): string {
  const before = parse(config)
  if (before['witnesses'] !== undefined || before['witnesses_required'] !== undefined) {
    return stringify({ ...before, ...settings })
  }
  const { witnesses, ...required } = settings
  // A key that belongs to no table must precede all tables.
  return `${stringify(required)}${config.trimEnd()}\n\n${stringify({ witnesses })}`
}

async function configsIn(directory: string): Promise<string[]> {
  const found: string[] = []
  for (const kind of ['nodes', 'hosts']) {
    const names = (await unlessMissing(readdir(join(directory, kind)))) ?? []
    // Folders of removed replicas have other names.
    for (const name of names) if (/^[1-9]\d?$/.test(name)) found.push(join(directory, kind, name, 'node.toml'))
  }
  return found
}
