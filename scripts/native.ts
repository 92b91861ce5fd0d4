/**
 * Builds the C sources, on Linux: `npm run native`. The addons that seal and verify need gcc, and the
 * programs for WebAssembly need clang and lld; `--addons` builds only the former. A change to the sources needs this, because the
 * binaries are part of the repository and of the package. The same compiler gives the same bytes.
 */
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'

const folder = join(import.meta.dirname, '../packages/crypto/native')
// Node's own headers, which the package `node` brings along.
const fromNode = createRequire(createRequire(import.meta.url).resolve('node/package.json'))
const node = dirname(fromNode.resolve(`node-${process.platform}-${process.arch}/package.json`))
const hashOf = (...files: string[]): string =>
  createHash('sha256')
    .update(Buffer.concat(files.map((file) => readFileSync(file))))
    .digest('hex')

/** Builds an addon for Node from a C file and the headers that it includes. */
function buildAddon(prefix: string, names: readonly [string, ...string[]], optimization: string): void {
  const sources = names.map((name) => join(folder, name))
  const binary = join(folder, `${prefix}${process.platform}-${process.arch}.node`)
  execFileSync(
    'gcc',
    [
      ...['-std=c11', optimization, '-Wall', '-Wextra', '-Werror', '-fPIC', '-shared', '-fvisibility=hidden'],
      ...['-fstack-protector-strong', '-D_FORTIFY_SOURCE=2', `-DSOURCE_SHA256="${hashOf(...sources)}"`],
      // A missing function is found when the binary is loaded, not when it is first called.
      ...['-Wl,-z,now', '-Wl,-z,relro', '-Wl,-z,noexecstack'],
      // Keeps details of the build machine out of the binary.
      ...['-s', '-fno-ident', '-Wl,--build-id=none', '-I', join(node, 'include/node')],
      ...['-o', binary, sources[0]!],
    ],
    { stdio: 'inherit' },
  )
  console.log(binary)
}

/** Builds a program for WebAssembly, as text in a module: browsers and bundlers load it without a file beside it. */
function buildModule(
  into: string,
  name: string,
  headers: readonly string[] = [],
  options: readonly string[] = [],
): void {
  const source = join(folder, `${name}.c`)
  const file = join(import.meta.dirname, `../packages/crypto/src/${into}/${name}-program.ts`)
  const scratch = mkdtempSync(join(tmpdir(), 'cipherlog-native-'))
  try {
    const program = join(scratch, `${name}.wasm`)
    execFileSync(
      'clang',
      [
        ...['--target=wasm32', '-std=c11', '-O3', '-Wall', '-Wextra', '-Werror', '-nostdlib', '-ffreestanding'],
        ...['-Wl,--no-entry', '-Wl,--strip-all', '-Wl,-z,stack-size=65536', ...options, '-o', program, source],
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
  } finally {
    rmSync(scratch, { recursive: true })
  }
  console.log(file)
}

buildAddon('', ['seal-values.c'], '-O2')
// The loops over limbs must be unrolled.
buildAddon('verify-', ['verify-tables.c', 'ed25519-tables.h', 'ed25519-field.h'], '-O3')
if (!process.argv.includes('--addons')) {
  const withVectors = ['-msimd128', '-mbulk-memory']
  buildModule('seal', 'find-sum')
  buildModule('seal', 'sum-walks', ['jubjub-field.h'], withVectors)
  buildModule('zk', 'point-sums', ['jubjub-field.h'], withVectors)
}
