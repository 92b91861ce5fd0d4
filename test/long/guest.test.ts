/** The packed SDK in hosts that delay imports or replace globals. They are installed from npm into the application alone. */
import { cp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { root } from '../../scripts/pack/entries.ts'
import { createApplication, type Application } from '../support/application.ts'

const imports = `import { Cipherlog } from 'cipherlog'\nimport { checks } from './checks.ts'`
const programs = {
  'package.json': '{ "type": "module" }',
  'plain.js': `${imports}
    const log = await Cipherlog.fromSecret()
    for (const check of Object.values(checks)) await check(log)
    await log.close()
    console.log('passed')`,
  'hook.js': `import { register } from 'node:module'
    if (process.version !== 'v26.0.0') throw new Error(process.version)
    register('data:text/javascript,export const resolve = (name, context, next) => next(name, context)')`,
  'hono.js': `import { getRequestListener } from '@hono/node-server'
    const original = Response
    getRequestListener(() => new Response())
    if (Response === original) throw new Error('Hono has not replaced the globals')`,
  'late.test.js': `${imports}
    test.each(Object.entries(checks))('%s, with fake timers and after them', async (_, check) => {
      const log = await Cipherlog.fromSecret()
      vi.useFakeTimers()
      await check(log).finally(() => vi.useRealTimers())
      await check(log)
      await log.close()
    })`,
  'early.test.js': `test('with fake timers from before the import', async () => {
      vi.useFakeTimers()
      await import('./plain.js')
    })`,
}

let application: Application

beforeAll(async () => {
  application = await createApplication()
  const { app, env, shell } = application
  env['CIPHERLOG_PASSPHRASE'] = 'correct-horse'
  await application.pack()
  await cp(join(root, 'test/support/guest'), app, { recursive: true })
  for (const [name, code] of Object.entries(programs)) await writeFile(join(app, name), code)
  await shell(`npm install --no-audit --no-fund ../cipherlog/cipherlog-[0-9]*.tgz \\
      bun@1 hono@4 @hono/node-server@2 vitest@5 @types/node@26
    npm install --no-audit --no-fund --prefix ../oldest node@26.0.0
    npx cipherlog init --nodes 1 --base-port 0
    npx cipherlog up --detach
    npx cipherlog namespaces create scans --machine kv`)
  env['CIPHERLOG_SECRET'] = (await shell('npx cipherlog clients add guest --secret --read --grant scans')).trim()
  return application.remove
}, 900_000)

test.each([
  ['on Node 26.0 with a loader hook', '../oldest/node_modules/.bin/node --import ./hook.js plain.js'],
  ['in Bun', 'npx bun plain.js'],
  ["under Hono's globals", 'node --import ./hono.js plain.js'],
  ["with Vitest's fake timers", 'npx vitest run --globals --maxWorkers 1 --testTimeout 60000'],
])('uploads and concurrent reads work %s', async (_, command) => {
  expect(await application.shell(command)).toContain('passed')
})

test.each(['esnext', 'esnext,dom'])(
  'responses, mocks and tests of machines compile with the libraries %s',
  async (lib) => {
    const flags = `--noEmit --strict --skipLibCheck --module nodenext --types node --lib ${lib}`
    expect(
      await application.shell(`node "${root}/node_modules/typescript/bin/tsc" ${flags} types.ts || echo failed`),
    ).toBe('')
  },
)
