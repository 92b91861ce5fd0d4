/** Writes the reference pages that follow from the product's definitions: `npm run reference-docs`. */
import { writeFileSync } from 'node:fs'
import { openApi } from '../packages/services/src/agent/openapi.ts'
import { agent } from './reference-docs/agent.ts'
import { configuration } from './reference-docs/configuration.ts'
import { telemetry } from './reference-docs/telemetry.ts'
import { warnings } from './reference-docs/warnings.ts'

const note = '<!-- `npm run reference-docs` writes this page from the sources. -->'
const page = (blocks: readonly string[]): string => `${[...blocks, note].join('\n\n')}\n`

/** The text of each file, by its path in the repository. */
export const referenceFiles: Readonly<Record<string, () => string | Promise<string>>> = {
  'docs/reference/configuration.md': () => page(configuration()),
  'docs/reference/telemetry.md': async () => page(await telemetry()),
  'docs/reference/warnings.md': () => page(warnings()),
  'docs/reference/agent.md': () => page(agent()),
  'docs/reference/agent.openapi.json': () => `${JSON.stringify(openApi(), undefined, 2)}\n`,
}

if (import.meta.main) {
  for (const [path, write] of Object.entries(referenceFiles))
    writeFileSync(new URL(`../${path}`, import.meta.url), await write())
}
