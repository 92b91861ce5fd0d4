/** `cipherlog audit page`: writes the page as one file. It comes from this installation, so no node can have altered it. */
import { fileURLToPath } from 'node:url'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readBytes, writeNew } from '@cipherlog/common/files'
import type { CliCommand } from '../../session/context.ts'

export function addAuditPage(audit: CliCommand): void {
  audit
    .command('page')
    .summary('write the page that verifies and shows exports')
    .description('write the page that verifies and shows exports in a browser, as one file that comes from no node')
    .argument('<file>', 'a new file, such as viewer.html')
    .handle(async ({ output }, file: string) => {
      if (!/\.html?$/i.test(file)) throw new UsageError('Name a file that ends in .html, so that a browser opens it.')
      // The path is the same in a checkout and in an installation.
      const page = new URL('../../../../web/dist/cipherlog.html', import.meta.url)
      await writeNew(file, await readBytes(fileURLToPath(page)))
      output.result({ file }, `page written to ${file}`)
      output.note(
        'Open it in a browser, and drop the disclosure that you have kept on “You trust”. Then drop the export.',
      )
    })
}
