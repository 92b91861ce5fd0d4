/**
 * Builds the C sources, on Linux: `npm run native`. The addons that seal, hash, verify and read need gcc, and the programs for
 * WebAssembly need clang and lld; `--addons` builds only the former. A change to the sources needs this, because the
 * binaries are part of the repository and of the package. The same compilers, gcc 12.2 and clang 14, give the same bytes.
 *
 * `--check` changes no file. It builds everything, and the protobuf code too, which needs protoc. It fails if a file of
 * the repository differs from its build, or if nothing builds it.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { cpSync, existsSync, globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { parseArgs } from 'node:util'

const { values: options } = parseArgs({ options: { addons: { type: 'boolean' }, check: { type: 'boolean' } } })
if (options.addons && options.check) throw new Error('--check compares everything; leave out --addons.')

const root = join(import.meta.dirname, '..')
/** Every file that this script can build. */
const products = ['packages/*/native/*.node', 'packages/crypto/src/*/*-program.ts', 'packages/api/src/gen/**/*.ts']
const clang = spawnSync('clang-14', ['--version']).error === undefined ? 'clang-14' : 'clang'
const folder = join(root, 'packages/crypto/native')
// Node's headers are installed beside it.
const node = dirname(dirname(process.execPath))
const hashOf = (...files: string[]): string =>
  createHash('sha256')
    .update(Buffer.concat(files.map((file) => readFileSync(file))))
    .digest('hex')

/** Where a file of the repository is built. */
function target(path: string): string {
  mkdirSync(dirname(join(built, path)), { recursive: true })
  return join(built, path)
}

/** Builds an addon for Node from a C file and the headers that it includes. */
function buildAddon(prefix: string, names: readonly [string, ...string[]], optimization: string, of = 'crypto'): void {
  const sources = names.map((name) => join(root, 'packages', of, 'native', name))
  const binary = target(`packages/${of}/native/${prefix}${process.platform}-${process.arch}.node`)
  execFileSync(
    'gcc',
    [
      '-std=c11',
      optimization,
      '-Wall',
      '-Wextra',
      '-Werror',
      '-fPIC',
      '-shared',
      '-fvisibility=hidden',
      '-fstack-protector-strong',
      '-D_FORTIFY_SOURCE=2',
      `-DSOURCE_SHA256="${hashOf(...sources)}"`,
      // A missing function is found when the binary is loaded, not when it is first called.
      '-Wl,-z,now',
      '-Wl,-z,relro',
      '-Wl,-z,noexecstack',
      // Keeps details of the build machine out of the binary.
      '-s',
      '-fno-ident',
      '-Wl,--build-id=none',
      '-I',
      join(node, 'include/node'),
      '-o',
      binary,
      sources[0]!,
    ],
    { stdio: 'inherit' },
  )
}

/** Builds a program for WebAssembly, as text in a module: browsers and bundlers load it without a file beside it. */
function buildModule(
  into: string,
  name: string,
  headers: readonly string[] = [],
  options: readonly string[] = [],
): void {
  const source = join(folder, `${name}.c`)
  const file = target(`packages/crypto/src/${into}/${name}-program.ts`)
  const program = target(`${name}.wasm`)
  execFileSync(
    clang,
    [
      '--target=wasm32',
      '-std=c11',
      '-O3',
      '-Wall',
      '-Wextra',
      '-Werror',
      '-nostdlib',
      '-ffreestanding',
      '-Wl,--no-entry',
      '-Wl,--strip-all',
      '-Wl,-z,stack-size=65536',
      ...options,
      '-o',
      program,
      source,
    ],
    { stdio: 'inherit' },
  )
  writeFileSync(
    file,
    [
      `/** Built from native/${name}.c by \`npm run native\`. */`,
      `export const source = '${hashOf(source, ...headers.map((header) => join(folder, header)))}'`,
      `export const program: string =\n  '${readFileSync(program).toString('base64')}'`,
      '',
    ].join('\n'),
  )
}

/** Runs the script `generate` of the API's package on a copy, so that its options are written down once. */
function buildProtobuf(): void {
  const api = join(root, 'packages/api')
  const { scripts } = JSON.parse(readFileSync(join(api, 'package.json'), 'utf8')) as { scripts: { generate: string } }
  cpSync(join(api, 'proto'), target('packages/api/proto'), { recursive: true })
  mkdirSync(target('packages/api/src/gen'))
  const env = { ...process.env, PATH: `${join(root, 'node_modules/.bin')}${delimiter}${process.env['PATH']}` }
  execFileSync('sh', ['-c', scripts.generate], { cwd: target('packages/api'), env, stdio: 'inherit' })
}

function compare(): void {
  for (const path of new Set([built, root].flatMap((cwd) => globSync(products, { cwd })))) {
    const [fresh, kept] = [join(built, path), join(root, path)]
    const isSame = existsSync(fresh) && existsSync(kept) && readFileSync(fresh).equals(readFileSync(kept))
    console.log(`${isSame ? 'same   ' : 'DIFFERS'} ${path}`)
    if (!isSame) process.exitCode = 1
  }
}

function install(): void {
  for (const path of globSync(products, { cwd: built })) {
    // A new file, because a running process may have mapped the old one.
    rmSync(join(root, path), { force: true })
    cpSync(join(built, path), join(root, path))
    console.log(path)
  }
}

const built = mkdtempSync(join(tmpdir(), 'cipherlog-native-'))
try {
  buildAddon('', ['seal-values.c'], '-O2')
  buildAddon('sha256-', ['sha256.c'], '-O2')
  buildAddon('read-cached-', ['read-cached.c'], '-O2', 'storage')
  // The loops over limbs must be unrolled.
  buildAddon('verify-', ['verify-tables.c', 'ed25519-tables.h', 'ed25519-field.h'], '-O3')
  if (!options.addons) {
    const withVectors = ['-msimd128', '-mbulk-memory']
    buildModule('seal', 'find-sum')
    buildModule('seal', 'sum-walks', ['jubjub-field.h'], withVectors)
    buildModule('zk', 'point-sums', ['jubjub-field.h'], withVectors)
  }
  if (options.check) {
    buildProtobuf()
    compare()
  } else install()
} finally {
  rmSync(built, { recursive: true })
}
