import { resolve } from 'node:path'
import { formatVkey } from '@cipherlog/merkle/verify'
import { expect, test } from 'vitest'
import { configKeys, loadConfig } from './config.ts'
import { changedSettings, reloaded } from './reload.ts'

const file = resolve(import.meta.dirname, '../../../cipherlog-node.example.toml')
const load = async (flags: Record<string, string> = {}) => (await loadConfig({ file, env: {}, flags })).config

const vkey = formatVkey({ name: 'witness.example/w1', type: 4, publicKey: new Uint8Array(32).fill(3) })
const witnesses = JSON.stringify([{ vkey, url: 'https://witness.example' }])

/** For each kind of setting a value that the example file does not have. */
const others: Readonly<Record<string, string>> = {
  text: 'x:1',
  path: '/elsewhere',
  integer: '7',
  boolean: 'true',
  json: '[]',
  'log.level': 'debug',
  'log.file_bytes_max': '20000',
  'advertise.api': 'https://a.test',
  'storage.on_damage': 'refuseStart',
  'storage.snapshot_bytes_per_second': '70000',
  'tuning.idle_mark_ms': '77',
  'tuning.memory_budget_bytes': '800000000',
  'archive.place': '/cheap',
  'archive.location': '/cheap',
  'archive.keep_leaves': '5000',
  'mirror.location': 'https://s3.test/bucket',
  'mirror.interval_ms': '5000',
  'placement.choice': 'jump',
  witnesses,
  witnesses_required: '1',
}

test('each changed setting is reported as applied or as needing a restart, and only applied settings change', async () => {
  const before = await load()
  expect(changedSettings(before, await load())).toEqual({ applied: [], needRestart: [] })
  const applied: string[] = []
  for (const { path, type } of configKeys) {
    const flags = { [path]: others[path] ?? others[type]! }
    // One is nothing without the other.
    if (path.startsWith('tls.')) Object.assign(flags, { 'tls.cert_file': '/cert', 'tls.key_file': '/key' })
    if (path === 'witnesses_required') Object.assign(flags, { witnesses })
    if (path === 'archive.keep_leaves') Object.assign(flags, { 'archive.place': '/cheap' })
    if (path === 'mirror.interval_ms') Object.assign(flags, { 'mirror.location': others['mirror.location'] })
    const after = await load(flags)
    const change = changedSettings(before, after)
    expect([...change.applied, ...change.needRestart], path).toContain(path.replace('.place', '.location'))
    if (change.applied.includes(path)) applied.push(path)
    const active = reloaded(before, after)
    expect(changedSettings(active, after), path).toEqual({ applied: [], needRestart: change.needRestart })
    expect(changedSettings(before, active), path).toEqual({ applied: change.applied, needRestart: [] })
  }
  expect(applied.toSorted()).toEqual([
    'advertise.api',
    'advertise.peers',
    'allowed_origins',
    'log.level',
    'peers',
    'storage.log_bytes_max',
    'storage.log_entries_max',
    'tls.cert_file',
    'tls.key_file',
    'witnesses',
    'witnesses_required',
  ])
})
