/**
 * Makes the packages for applications. npm runs this:
 *
 * - `prepare` after `npm ci` in a checkout, where `import 'cipherlog'` then leads to the sources; and before it packs,
 *   either for `npm pack` or for an installation from a git URL;
 * - `prover` before it packs `@cipherlog/prover`;
 * - `postpack` after `npm pack`: packs the prover too, and leaves the checkout as it was.
 *
 * `page` builds the page that nodes serve; `prepare` does so too.
 */
import { execFileSync } from 'node:child_process'
import { isAbsolute } from 'node:path'
import { buildMain, buildProver, proverPackage } from './pack/build.ts'
import { root, writeSourceEntries } from './pack/entries.ts'
import { npmCommand } from './pack/npm.ts'

const [step] = process.argv.slice(2)
// npm names the folder that it packs, and none when it only installs.
const packing = isAbsolute(process.env['npm_package_resolved'] ?? '')

// Imported late, because it needs a bundler, which an installation of the prover alone does not have.
const buildPage = async () => (await import('./pack/page.ts')).buildPage()

if (step === 'prepare') {
  await buildPage()
  await (packing ? buildMain() : writeSourceEntries())
} else if (step === 'page') await buildPage()
else if (step === 'prover') await (packing ? buildProver() : undefined)
else if (step === 'postpack') {
  await writeSourceEntries()
  // The prover's tarball goes beside the main one. npm passes its own options on in the environment.
  const { npm_config_pack_destination: destination = root } = process.env
  execFileSync(...npmCommand(['pack', proverPackage, '--pack-destination', destination]), {
    cwd: root,
    stdio: 'inherit',
  })
} else throw new Error(`Usage: node scripts/pack.ts prepare|page|prover|postpack, not ${step}`)
