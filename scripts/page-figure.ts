/**
 * Writes docs/figures/page.png: the page of a node after the README's example. It runs the README's own blocks.
 * It waits until the page says that the cluster is healthy, so run it while the machine has
 * little else to do.
 *
 *     npm run page-figure
 */
import { execFileSync } from 'node:child_process'
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readProfile } from '@cipherlog/client/profile'
import { startBrowser } from '../test/support/browser.ts'
import { linkPackage } from '../test/support/manual.ts'
import { dist, root } from './pack/entries.ts'

/** The page needs several samples to show a rate, and on a busy machine it warns of slow disks for some minutes. */
const waitMsMax = 600_000

const readme = await readFile(join(root, 'README.md'), 'utf8')
const application = await mkdtemp(join(tmpdir(), 'cipherlog-figure-'))

await linkPackage(application)
// Without this link, npx would look for the command in a registry.
await mkdir(join(application, 'node_modules/.bin'))
await symlink(join(dist, 'bin/cipherlog.js'), join(application, 'node_modules/.bin/cipherlog'))
await writeFile(join(application, 'first-steps.mjs'), blockOf('first-steps'))
try {
  run(`${blockOf('start')}${blockOf('grow')}node first-steps.mjs`)
  await takePicture((await readProfile(join(application, '.cipherlog'))).endpoints[0]!)
} finally {
  run('npx cipherlog down')
  await rm(application, { recursive: true })
}

function fromReadme(pattern: RegExp): string {
  const found = pattern.exec(readme)?.[1]
  if (found === undefined) throw new Error(`README.md has nothing that matches ${pattern}`)
  return found
}

function blockOf(name: string): string {
  return fromReadme(new RegExp(`<!-- ${name} -->\n\`\`\`\\w+\n([^]*?)\`\`\`\n<!-- /${name} -->`))
}

function run(commands: string): void {
  execFileSync('sh', ['-ec', commands], { cwd: application, stdio: 'inherit' })
}

async function takePicture(address: string): Promise<void> {
  await using browser = await startBrowser()
  const page = await browser.newPage({ ignoreHTTPSErrors: true, viewport: { width: 1040, height: 672 } })
  await page.goto(address)
  await page.getByText('add in revenue').first().waitFor()
  await page.getByText('collecting samples').waitFor({ state: 'hidden', timeout: waitMsMax })
  await page.getByRole('heading', { name: 'The cluster is healthy', exact: true }).waitFor({ timeout: waitMsMax })
  await page.screenshot({ path: join(root, 'docs/figures/page.png') })
}
