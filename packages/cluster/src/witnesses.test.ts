/** Which tlog-policy files nodes and clients can follow, and what becomes of `node.toml`. */
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readTrustPolicy } from '@cipherlog/common/files'
import { group0, type TrustPolicy } from '@cipherlog/format'
import { cosignatureKeyType, formatVkey } from '@cipherlog/merkle/verify'
import { encodeTrustPolicy } from '@cipherlog/registry'
import { parse } from 'smol-toml'
import { expect, onTestFinished, test } from 'vitest'
import { clusterFiles } from './layout.ts'
import { linesForHosts, parseWitnesses, useWitnesses } from './witnesses.ts'

const witnessVkey = (name: string): string =>
  formatVkey({ name, type: cosignatureKeyType, publicKey: new Uint8Array(32).fill(name.charCodeAt(1)) })
const lineOf = (name: string): string => `witness ${name} ${witnessVkey(name)} http://${name}.example\n`
const three = ['w1', 'w2', 'w3'].map(lineOf).join('')
const requiredOf = (text: string): number => parseWitnesses(text, 'file').witnesses_required

test('a majority must sign, unless the file has a quorum', () => {
  expect(requiredOf(three)).toBe(2)
  expect(requiredOf(`# mine\n\n${three}group g 1 w3 w2 w1\nquorum g`)).toBe(1)
  expect(requiredOf(`${three}group g all w1 w2 w3\nquorum g`)).toBe(3)
  expect(requiredOf(`${lineOf('w1')}quorum w1`)).toBe(1)
})

test.each([
  ['no witness', '', /names no witness/],
  ['a witness without URL', `witness w1 ${witnessVkey('w1')}`, /no URL for w1/],
  ['a quorum of some', `${three}group g 1 w1 w2\nquorum g`, /not a group of all witnesses/],
  ['a group that cannot agree', `${three}group g 4 w1 w2 w3`, /^file:4: /],
  ['a damaged key', lineOf('w1').replace('+', '+0'), /^file:1: /],
  ['another word', 'witnesses w1', /^file:1: "witnesses"/],
])('refuses %s', (_, text, message) => {
  expect(() => parseWitnesses(text, 'file')).toThrow(message)
})

test('the settings for a node on another host can be pasted into its file', () => {
  const config = 'data_dir = "data"\n\n[log]\nlevel = "info"\n'
  for (const text of [three, `${three}group g 1 w1 w2 w3\nquorum g`]) {
    const settings = parseWitnesses(text, 'file')
    const [before, end] = linesForHosts(settings).split('At its end:\n')
    const pasted = parse(`${before!.replace('Before its first table:\n', '')}${config}${end!}`)
    expect({ witnesses_required: 2, ...pasted }).toMatchObject({ log: { level: 'info' }, ...settings })
  }
})

test('the nodes and clients of a cluster folder follow the witness file, also after it changes', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-witnesses-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  await mkdir(join(folder, 'nodes/1'), { recursive: true })
  const cluster = new Uint8Array(32).fill(1)
  const trustPolicy: TrustPolicy = {
    version: 1,
    cluster,
    group: group0,
    generation: 0,
    witnesses: [],
    witnessesRequired: 0,
  }
  const config = join(folder, 'nodes/1/node.toml')
  await writeFile(config, '# a note\nname = "r1"\n\n[disk]\nfree = 1\n')
  await writeFile(join(folder, clusterFiles.trustPolicy), encodeTrustPolicy(trustPolicy))
  for (const text of [three, lineOf('w4')]) {
    await writeFile(join(folder, 'asked'), text)
    const { settings, changed } = await useWitnesses(folder, join(folder, 'asked'))
    expect(changed).toEqual([config])
    expect(parse(await readFile(config, 'utf8'))).toEqual({ name: 'r1', disk: { free: 1 }, ...settings })
    expect(await readTrustPolicy(join(folder, clusterFiles.trustPolicy))).toMatchObject({
      witnesses: settings.witnesses.map(({ vkey }) => vkey),
      witnessesRequired: settings.witnesses_required,
    })
  }
})
