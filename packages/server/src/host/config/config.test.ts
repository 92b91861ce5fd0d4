import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { Command } from 'commander'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { addConfigFlags, ConfigError, configKeys, loadConfig, parseAddress } from './config.ts'

const example = resolve(import.meta.dirname, '../../../cipherlog-node.example.toml')
let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-config-'))
})
afterAll(() => rm(folder, { recursive: true }))

const minimal = `
data_dir = "d"
keys_file = "k"
genesis_file = "/g"
listen = { api = "127.0.0.1:0", peers = "[::1]:7444" }
`

async function load(toml: string, env: Record<string, string> = {}, flags: Record<string, string> = {}) {
  const file = join(folder, 'node.toml')
  await writeFile(file, toml)
  return loadConfig({ file, env, flags })
}

async function failure(toml: string, env: Record<string, string> = {}, flags: Record<string, string> = {}) {
  const error: unknown = await load(toml, env, flags).catch((thrown: unknown) => thrown)
  expect(error).toBeInstanceOf(ConfigError)
  expect((error as ConfigError).code).toBe('ERR_CONFIG')
  return error as ConfigError
}

describe('loadConfig()', () => {
  it('accepts the example file, which shows every key with its default', async () => {
    const { config, warnings } = await loadConfig({ file: example, env: {}, flags: {} })
    expect(config.peers).toHaveLength(2)
    expect(config.peers[0]!.address).toEqual({ host: '10.0.0.2', port: 7444 })
    expect(warnings).toEqual([])
    const { config: defaults } = await load(minimal)
    expect({ log: config.log, tuning: config.tuning }).toEqual({ log: defaults.log, tuning: defaults.tuning })
    const text = await readFile(example, 'utf8')
    for (const { path } of configKeys) {
      expect(text, path).toMatch(new RegExp(`^(# )?(\\[\\[)?${path.split('.').at(-1)}(\\]\\]| =)`, 'm'))
    }
  })

  it('lets variables override the file and flags override variables', async () => {
    const env = { CIPHERLOG_LOG_LEVEL: 'warn', CIPHERLOG_LISTEN_API: '0.0.0.0:1', CIPHERLOG_LOG_PRETTY: 'true' }
    const { config } = await load(`${minimal}[log]\nlevel = "error"`, env, { 'listen.api': 'localhost:2' })
    expect(config.log).toMatchObject({ level: 'warn', pretty: true })
    expect(config.listen).toEqual({ api: { host: 'localhost', port: 2 }, peers: { host: '::1', port: 7444 } })
  })

  it('accepts archive.place as an alias of archive.location, from every source', async () => {
    const locationOf = async (toml: string, env = {}, flags = {}) =>
      (await load(`${minimal}[archive]\n${toml}`, env, flags)).config.archive?.place
    expect(await locationOf('location = "/new"')).toBe('/new')
    expect(await locationOf('place = "/old"')).toBe('/old')
    expect(await locationOf('place = "/old"\nlocation = "/new"')).toBe('/new')
    expect(await locationOf('place = "/old"', { CIPHERLOG_ARCHIVE_LOCATION: '/env' })).toBe('/env')
    expect(await locationOf('location = "/new"', { CIPHERLOG_ARCHIVE_PLACE: '/env' })).toBe('/env')
    expect(await locationOf('', { CIPHERLOG_ARCHIVE_LOCATION: '/env' }, { 'archive.place': '/flag' })).toBe('/flag')
    await expect(locationOf('keep_leaves = 5000')).rejects.toThrow('archive.location: is missing')
  })

  it('needs no file', async () => {
    const { config } = await loadConfig({
      env: {
        CIPHERLOG_DATA_DIR: 'd',
        CIPHERLOG_KEYS_FILE: '/k',
        CIPHERLOG_GENESIS_FILE: '/g',
        CIPHERLOG_LISTEN_PEERS: '127.0.0.1:0',
        CIPHERLOG_PEERS: `[{"id":"${'0a'.repeat(16)}","address":"h:1","api":"https://h:2"}]`,
      },
      flags: { 'listen.api': '127.0.0.1:0', 'tuning.tick_ms': '7' },
    })
    expect(config.dataDir).toBe(resolve('d'))
    expect(config.peers[0]!.id).toBe('0a'.repeat(16))
    expect(config.tuning.tickMs).toBe(7)
  })

  it('resolves paths in a file relative to that file', async () => {
    const { config } = await load(minimal)
    expect([config.dataDir, config.genesisFile]).toEqual([join(folder, 'd'), '/g'])
  })

  it('reports an unknown key and suggests the intended one', async () => {
    expect(await failure(`${minimal}[tuning]\nelction_ticks = 3`)).toMatchObject({
      message: expect.stringMatching(/node\.toml: tuning\.elction_ticks: .*did you mean tuning\.election_ticks\?/),
      details: { path: 'tuning.elction_ticks', source: join(folder, 'node.toml') },
    })
    expect((await failure(`dat_dir = "x"\n${minimal}`)).message).toContain('did you mean data_dir?')
    expect((await failure(`${minimal}[tunign]\nx = 1`)).message).toContain('did you mean tuning?')
    expect((await failure(minimal + '[[peers]]\nid = "x"\naddr = "y"')).message).toMatch(/peers\.0/)
    expect((await failure(minimal, {}, { 'log.levle': 'x' })).message).toContain('did you mean log.level?')
  })

  it('names the key and its source when a value is wrong', async () => {
    expect((await failure(minimal, { CIPHERLOG_TUNING_TICK_MS: 'fast' })).message).toMatch(
      /^CIPHERLOG_TUNING_TICK_MS: tuning\.tick_ms: /,
    )
    expect((await failure(minimal, {}, { 'listen.api': 'nowhere' })).message).toBe(
      '--listen-api: listen.api: "nowhere" is not host:port, such as 127.0.0.1:7443',
    )
    expect((await failure(minimal, { CIPHERLOG_PEERS: '[{]' })).message).toMatch(/^CIPHERLOG_PEERS: peers: .*JSON/)
    expect((await failure(`${minimal}[tuning]\nelection_ticks = 3\nheartbeat_ticks = 3`)).details['path']).toBe(
      'tuning.election_ticks',
    )
    expect((await failure(`${minimal}[tls]\ncert_file = "x"`)).message).toMatch(/tls\.key_file: is missing/)
  })

  it('names the unit when a number is malformed or out of range', async () => {
    const problems = {
      tick_ms: ['"100ms"', 'must be a whole number of milliseconds, not "100ms"'],
      proof_threads: ['1.5', 'must be a whole number, not 1.5'],
      idle_mark_ms: ['5', 'must be at least 10 milliseconds, not 5'],
      lease_ms: ['60001', 'must be at most 60000 milliseconds, not 60001'],
    } as const
    for (const [name, [value, problem]] of Object.entries(problems)) {
      expect((await failure(`${minimal}[tuning]\n${name} = ${value}`)).message).toBe(
        `${join(folder, 'node.toml')}: tuning.${name}: ${problem}`,
      )
    }
    expect((await failure(minimal, { CIPHERLOG_STORAGE_LOG_BYTES_MAX: '256M' })).message).toBe(
      'CIPHERLOG_STORAGE_LOG_BYTES_MAX: storage.log_bytes_max: must be a whole number of bytes, not "256M"',
    )
    expect((await failure(`${minimal}join = "yes"`)).message).toContain('join: must be true or false, not "yes"')
  })

  it('advertises an address that others can connect to: a name, IPv4 or IPv6, but no wildcard', async () => {
    for (const host of ['node1.example.org', '10.0.0.1', '[2001:db8::1]']) {
      const { config } = await load(
        minimal,
        {},
        { 'advertise.api': `https://${host}:443`, 'advertise.peers': `${host}:1` },
      )
      expect(config.advertise).toEqual({ api: `https://${host}:443`, peers: parseAddress(`${host}:1`) })
    }
    for (const host of ['0.0.0.0', '0', '[::]', '[0:0::0]', '[::ffff:0.0.0.0]']) {
      expect((await failure(minimal, { CIPHERLOG_ADVERTISE_PEERS: `${host}:1` })).message).toMatch(/can connect to/)
      expect((await failure(minimal, { CIPHERLOG_ADVERTISE_API: `https://${host}:1` })).message).toMatch(/can connect/)
    }
    expect((await failure(minimal, { CIPHERLOG_ADVERTISE_PEERS: 'node1:0' })).message).toMatch(/can connect to/)
    expect((await load(minimal)).config.advertise).toEqual({})
  })

  it('says how to set a key that is missing', async () => {
    expect((await failure(minimal.replace('data_dir = "d"', ''))).message).toMatch(
      /data_dir: is missing; set it in the file, with --data-dir or CIPHERLOG_DATA_DIR/,
    )
    expect((await failure(minimal.replace('"d"', '""'))).message).toMatch(/data_dir: is empty/)
  })

  it('refuses two peers with one id', async () => {
    const peer = `[[peers]]\nid = "${'00'.repeat(16)}"\naddress = "a:1"\napi = "https://a:2"\n`
    expect((await failure(minimal + peer + peer)).message).toContain('twice')
  })

  it('reports line and column of invalid TOML, and reports a missing file', async () => {
    expect((await failure('a = ')).message).toMatch(/node\.toml:1:\d+: is not valid TOML here: invalid value/)
    expect((await failure('a\u00a0= 1')).message).toMatch(
      /node\.toml:1:2: .* illegal character in key; .* no-break space/,
    )
    const missing = loadConfig({ file: join(folder, 'nothing.toml'), env: {}, flags: {} })
    await expect(missing).rejects.toMatchObject({ code: 'ERR_CONFIG' })
  })

  it('reads a UTF-16 file with a byte order mark, and reports the position of a byte in another encoding', async () => {
    const file = join(folder, 'windows.toml')
    const read = () => loadConfig({ file, env: {}, flags: {} })
    await writeFile(file, `\ufeff${minimal.replaceAll('\n', '\r\n')}`, 'utf16le')
    expect((await read()).config).toEqual((await load(minimal)).config)
    await writeFile(file, '# Zürich\n', 'latin1')
    await expect(read()).rejects.toThrow(/windows\.toml: is not text in UTF-8; save it as UTF-8/)
  })

  it('warns about unknown variables with the prefix, except those of the cipherlog command', async () => {
    const ofTheCommand = {
      CIPHERLOG_PASSPHRASE: 'y',
      CIPHERLOG_NEW_PASSPHRASE: 'y',
      CIPHERLOG_KIT_PASSPHRASE: 'y',
      CIPHERLOG_DIR: '/c',
      CIPHERLOG_NATIVE: 'off',
    }
    const wrong = { CIPHERLOG_LOG_LEVLE: 'x', CIPHERLOG_WHATEVER_THIS_IS: 'y' }
    const { warnings } = await load(minimal, { ...ofTheCommand, ...wrong, PATH: 'z' })
    expect(warnings).toEqual([
      'CIPHERLOG_LOG_LEVLE is not read by a node; did you mean CIPHERLOG_LOG_LEVEL?',
      'CIPHERLOG_WHATEVER_THIS_IS is not read by a node',
    ])
  })
})

describe('addConfigFlags()', () => {
  it('collects the flags that were given by the path of their key', () => {
    const command = new Command()
    const flags = addConfigFlags(command)
    command.parse(['--listen-api', 'h:1', '--tuning-unapplied-cost-ms-max', '5'], { from: 'user' })
    expect(flags()).toEqual({ 'listen.api': 'h:1', 'tuning.unapplied_cost_ms_max': '5' })
  })
})

describe('parseAddress()', () => {
  it('accepts only host:port, with IPv6 addresses in brackets', () => {
    expect(parseAddress('[::1]:80')).toEqual({ host: '::1', port: 80 })
    for (const bad of ['', '80', ':80', 'h:', 'h:65536', '::1:80', 'h:80 ', 'http://h:80']) {
      expect(parseAddress(bad), bad).toBeUndefined()
    }
  })
})
