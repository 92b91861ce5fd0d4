import { mkdir, mkdtemp, readdir, realpath, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { UsageError } from '@cipherlog/common/exit-codes'
import { describe, expect, onTestFinished, test } from 'vitest'
import { loadSchema } from './load-schema.ts'

type Files = Record<string, string>

async function project(files: Files): Promise<string> {
  const folder = await realpath(await mkdtemp(join(tmpdir(), 'cipherlog-schema-')))
  onTestFinished(() => rm(folder, { recursive: true }))
  for (const [name, text] of Object.entries(files)) {
    await mkdir(dirname(join(folder, name)), { recursive: true })
    await writeFile(join(folder, name), text)
  }
  return folder
}

/** The first file is the schema. */
const load = async (files: Files) => loadSchema(join(await project(files), Object.keys(files)[0]!))

const expected = { namespaces: { orders: { machine: 'kv' } } }
const literal = '{ namespaces: { orders: { machine } } }'
const schemaAfter = (head: string): string => `${head}\nexport default ${literal}`
const importing = (specifier: string): string => schemaAfter(`import { machine } from '${specifier}'`)
const typed = "export const machine: string = 'kv'"
const plain = "const machine = 'kv'"
const esm = { 'package.json': '{ "type": "module" }' }
const commonJs = { 'package.json': '{ "type": "commonjs" }' }
const aliases = '{ "compilerOptions": { "paths": { "@/*": ["./missing/*", "./src/*"] } } }'
const withoutBase = '{ "extends": "@tsconfig/node24/tsconfig.json" }'

test.each<[string, Files]>([
  ['an enum', { 'schema.ts': schemaAfter("enum Machine { Kv = 'kv' }\nconst machine = Machine.Kv"), ...esm }],
  ['an import without an extension', { 'schema.ts': importing('./shared'), 'shared.ts': typed, ...esm }],
  ['an import of x.js that means x.ts', { 'schema.ts': importing('./shared.js'), 'shared.ts': typed, ...esm }],
  ['an import of a folder', { 'schema.ts': importing('./shared'), 'shared/index.ts': typed, ...esm }],
  ['JavaScript that imports without an extension', { 'schema.js': importing('./shared'), 'shared.ts': typed, ...esm }],
  [
    'an import of a type that is not marked as one',
    { 'schema.ts': schemaAfter("import { T, machine } from './a.ts'"), 'a.ts': `${typed}\nexport type T = 1`, ...esm },
  ],
  ['an alias', { 'db/schema.ts': importing('@/shared.js'), 'src/shared.ts': typed, 'tsconfig.json': aliases }],
  [
    'an alias of the nearest tsconfig.json, which has comments and extends another',
    {
      'shop/schema.ts': importing('@/shared'),
      'shop/tsconfig.json': '// The shop.\n{ "extends": "../common/base.json", /* Nothing else. */ }',
      'common/base.json': aliases,
      'common/src/shared.ts': typed,
      'tsconfig.json': aliases,
      'src/shared.ts': "export const machine = 'log'",
    },
  ],
  [
    'an import from baseUrl',
    {
      'schema.ts': importing('models/shared'),
      'src/models/shared.ts': typed,
      'tsconfig.json': '{ "compilerOptions": { "baseUrl": "src" } }',
    },
  ],
  [
    'an entry of imports in package.json',
    { 'schema.ts': importing('#shared'), 'a.ts': typed, 'package.json': '{ "imports": { "#shared": "./a.ts" } }' },
  ],
  ['a package.json with a byte order mark', { 'schema.ts': schemaAfter(plain), 'package.json': '\ufeff{}' }],
  ['a tsconfig.json whose base is not installed', { 'schema.ts': schemaAfter(plain), 'tsconfig.json': withoutBase }],
  [
    'top-level await, also in an imported file',
    {
      'schema.ts': schemaAfter("import { late } from './a.ts'\nconst machine = await late()"),
      'a.ts': "const kv = await Promise.resolve('kv')\nexport const late = async () => kv",
      ...esm,
    },
  ],
  [
    'import.meta, and a require of its own',
    {
      'schema.ts': schemaAfter(`import { createRequire } from 'node:module'
        const [require, __dirname] = [createRequire(import.meta.url), import.meta.dirname]
        const { machine } = require(__dirname + '/a.json')`),
      'a.json': '{ "machine": "kv" }',
      ...esm,
    },
  ],
  [
    'an import of JSON',
    { 'schema.ts': schemaAfter("import machine from './a.json' with { type: 'json' }"), 'a.json': '"kv"', ...esm },
  ],
  [
    'a default import of CommonJS',
    { 'schema.ts': schemaAfter("import machine from './a.cjs'"), 'a.cjs': "module.exports = 'kv'", ...esm },
  ],
  [
    'an import of a type from a package that is not installed',
    { 'schema.ts': schemaAfter(`import { Json } from 'absent'\n${plain} as Json`), 'tsconfig.json': '{}' },
  ],
  [
    'JSON without an attribute, and a path within a package without its extension',
    {
      'schema.ts': schemaAfter("import k from './k.json'\nimport v from 'letters/v'\nconst machine = k + v"),
      'k.json': '"k"',
      'node_modules/letters/v.js': "module.exports = 'v'",
    },
  ],
  [
    'import beside require and __dirname in CommonJS',
    {
      'schema.ts': schemaAfter(`#!/usr/bin/env node
        import { join } from 'node:path'
        import first = require('./k')
        const machine = first.k + require(join(__dirname, 'v.json'))`),
      'k.ts': "export enum K { k = 'k' }\nexport const { k } = K",
      'v.json': '"v"',
      ...commonJs,
    },
  ],
  [
    'import beside export =',
    { 'schema.cts': `import { machine } from './a'\nexport = ${literal}`, 'a.ts': typed, ...commonJs },
  ],
  [
    'require of TypeScript through an alias',
    {
      'schema.cjs': `const { machine } = require('@/a')\nmodule.exports = ${literal}`,
      'src/a.ts': typed,
      'tsconfig.json': aliases,
    },
  ],
  [
    'default and named imports of a package that was compiled to CommonJS',
    {
      'schema.ts': schemaAfter("import policy, { v } from 'policy'\nconst machine = policy.k + v"),
      'node_modules/policy/index.js': "exports.__esModule = true; exports.default = { k: 'k' }; exports.v = 'v'",
      ...commonJs,
    },
  ],
  ['module.exports in TypeScript', { 'schema.ts': `${plain}\nmodule.exports = ${literal}`, ...commonJs }],
  [
    'an ES module without imports and exports',
    { 'schema.js': schemaAfter(`import './env.js'\n${plain}`), 'env.js': 'Math.max()', ...esm },
  ],
  [
    'JavaScript that imports, and declares a name of CommonJS',
    { 'schema.js': schemaAfter("import { module as machine } from './a'"), 'a.js': "export const module = 'kv'" },
  ],
  ['signs of a URL in its path', { 'C# 100%25 ü/schema.ts': importing('./a.ts'), 'C# 100%25 ü/a.ts': typed, ...esm }],
])('loadSchema() loads a project with %s', async (_name, files) => {
  expect(await load(files)).toEqual(expected)
})

const byDefault = schemaAfter(plain)
const byName = `${plain}\nexport const schema = ${literal}\nexport default 'something else'`
const assigned = `${plain}\nmodule.exports = ${literal}`
const compiled = `${plain}\nObject.defineProperty(exports, '__esModule', { value: true })\nexports.default = ${literal}`

test.each<[string, string[]]>([
  ['ts', [byDefault, byName]],
  ['mts', [byDefault, byName]],
  ['cts', [byDefault, assigned, `${plain}\nexport = ${literal}`]],
  ['js', [byDefault, byName]],
  ['mjs', [byDefault, byName]],
  ['cjs', [assigned, compiled, `${plain}\nmodule.exports = { schema: ${literal} }`]],
])('loadSchema() finds the export of a .%s file in a package of any type', async (ending, texts) => {
  for (const manifest of [esm, commonJs, { 'package.json': '{}' }])
    for (const text of texts) expect(await load({ [`schema.${ending}`]: text, ...manifest }), text).toEqual(expected)
})

test('loadSchema() resolves the imports of a linked file from its target', async () => {
  const folder = await project({ 'src/schema.ts': importing('./shared'), 'src/shared.ts': typed })
  await symlink(join(folder, 'src/schema.ts'), join(folder, 'link.ts'))
  expect(await loadSchema(join(folder, 'link.ts'))).toEqual(expected)
})

test('loadSchema() keeps the functions of a validator, and writes no cache', async () => {
  const folder = await project({
    'schema.ts': `const value = { '~standard': { version: 1, vendor: 'own', validate: (n: number) => ({ value: n + 1 }) } }
      export default { namespaces: { orders: { machine: 'kv', value } } }`,
    'node_modules/.keep': '',
  })
  const { orders } = (await loadSchema(join(folder, 'schema.ts'))).namespaces
  expect(
    (orders as { value: { '~standard': { validate(n: number): unknown } } }).value['~standard'].validate(1),
  ).toEqual({ value: 2 })
  expect(await readdir(join(folder, 'node_modules'))).toEqual(['.keep'])
})

test('loadSchema() leaves the package cipherlog to Node, also for require', async () => {
  const files = {
    'schema.cts': schemaAfter("const { machine } = require('cipherlog')"),
    'node_modules/cipherlog/package.json': '{ "type": "module", "exports": "./index.js" }',
    // Only compiled code has this variable.
    'node_modules/cipherlog/index.js': "export const machine = typeof module === 'undefined' ? 'kv' : 'log'",
  }
  expect(await load(files)).toEqual(expected)
})

const missingComma = 'const a = {\n  b: 1\n  c: 2 }'

test.each<[string, Files, RegExp]>([
  ['a syntax error', { 'schema.ts': missingComma }, /Expected ','.*, at \S+schema\.ts:3:\d+\.$/],
  ['a syntax error in JavaScript', { 'schema.mjs': missingComma }, /, at \S+schema\.mjs:3:\d+\.$/],
  ['a syntax error in CommonJS', { 'schema.cjs': missingComma }, /, at \S+schema\.cjs:3:\d+\.$/],
  ['a syntax error in an import', { 'schema.ts': importing('./a'), 'a.ts': missingComma }, /, at \S+a\.ts:3:\d+\.$/],
  ['a missing import', { 'schema.ts': importing('./a') }, /Cannot find module '\.\/a', which \S+schema\.ts imports\.$/],
  [
    'an alias whose tsconfig.json cannot be read',
    { 'schema.ts': importing('@/a'), 'tsconfig.json': withoutBase },
    /'@\/a'.* The aliases of tsconfig\.json cannot be read: .*@tsconfig\/node24/,
  ],
  ['a fault while it runs', { 'schema.ts': 'export default (null as never).a' }, /Cannot read properties of null/],
  ['a module without a schema', { 'schema.ts': typed }, /^The schema in \S+ cannot be used: it exports no schema/],
  ['JavaScript without a schema', { 'schema.mjs': 'export const a = 1' }, /it exports no schema/],
  ['a misspelt key', { 'schema.ts': 'export default { namespace: {} }' }, /namespaces/],
])('loadSchema() explains %s', async (_name, files, message) => {
  const loading = load(files)
  await expect(loading).rejects.toThrow(UsageError)
  await expect(loading).rejects.toThrow(message)
})

const withRule = (head: string, rule: string): string =>
  `${head}\nexport default { namespaces: { orders: { machine: 'kv', ${rule} } } }`

describe.each([esm, commonJs, { 'package.json': '{}', 'tsconfig.json': '{}' }])('in a project with %j', (project) => {
  test.each(['./a.ts', './a.js', './a', './all', './plain.cjs'])('a missing export of %s is refused', async (from) => {
    const others = {
      'a.ts': "export const subject = () => 'a'",
      'all.ts': "export * from './a'",
      'plain.cjs': "exports.subject = () => 'a'",
      ...project,
    }
    for (const rule of ['subject: gone', 'expiresIn: gone', "indexes: { a: { fields: ['a'], unique: gone } }"])
      await expect(load({ 'schema.ts': withRule(`import { gone } from '${from}'`, rule), ...others })).rejects.toThrow(
        /export.* 'gone'/,
      )
  })

  test('a missing default export is refused', async () => {
    const schema = withRule("import subject from './a'", 'subject')
    await expect(load({ 'schema.ts': schema, 'a.ts': typed, ...project })).rejects.toThrow("export named 'default'")
  })

  test.each(['import.meta.env.PROD', 'import.meta.env?.PROD', '(({ env }) => env?.PROD)(import.meta)'])(
    '%s is refused, also in an imported file',
    async (isLive) => {
      const files = {
        'schema.ts': withRule("import { expiresIn } from './limits'", 'expiresIn'),
        'limits.ts': `export const expiresIn = ${isLive} ? '2555d' : '1d'`,
      }
      await expect(load({ ...files, ...project })).rejects.toThrow(/import\.meta\.env, which \S+limits\.ts reads/)
    },
  )
})

test('without a tsconfig.json, a schema keeps the side effects of an unused import', async () => {
  const schema = schemaAfter(
    "import { unused } from './env.ts'\nimport { settings } from './settings.ts'\nconst { machine } = settings",
  )
  const env = "import { settings } from './settings.ts'\nexport const unused = (settings.machine = 'kv')"
  expect(
    await load({
      'schema.ts': schema,
      'env.ts': env,
      'settings.ts': "export const settings = { machine: 'log' }",
      ...esm,
    }),
  ).toEqual(expected)
})

test.each<[string, Files]>([
  [
    'a type that is exported again as a value',
    { 'schema.ts': importing('./a'), 'a.ts': `${typed}\nexport { T } from './t'`, 't.ts': 'export type T = 1' },
  ],
  ['a named import from JSON', { 'schema.ts': importing('./a.json'), 'a.json': '{ "machine": "kv" }' }],
  [
    'a named import that Node cannot detect',
    { 'schema.ts': importing('./a.cjs'), 'a.cjs': "module.exports = (() => ({ machine: 'kv' }))()" },
  ],
  ['a decorator', { 'schema.ts': schemaAfter(`${plain}\nconst mark = (each: unknown) => each\n@mark class A {}`) }],
  ['module.exports among ES modules', { 'schema.js': `${plain}\nmodule.exports = ${literal}` }],
])('%s is refused', async (_, files) => {
  await expect(load({ ...files, ...esm })).rejects.toThrow(UsageError)
})
