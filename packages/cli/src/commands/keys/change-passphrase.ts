/** `cipherlog keys change-passphrase`: seals the keyring of this directory under another passphrase. */
import { readProfile } from '@cipherlog/client/profile'
import { shown } from '@cipherlog/common/shown-path'
import { withLock } from '@cipherlog/core/lock'
import type { CliCommand } from '../../session/context.ts'
import { lockFile } from '../../session/session.ts'
import { readPassphrase } from '../../terminal/passphrase.ts'

export function addChangePassphrase(keys: CliCommand): void {
  keys
    .command('change-passphrase')
    .description('change the passphrase of this keyring')
    .option(
      '--new-passphrase-file <file>',
      'read the new passphrase from this file; default: $CIPHERLOG_NEW_PASSPHRASE, or a prompt',
    )
    .handle(async (context, { newPassphraseFile }: { newPassphraseFile?: string }) => {
      const { keyringFile, token } = await readProfile(context.directory)
      const passphrase = await context.passphrase()
      const newPassphrase = await readPassphrase(
        { ...context, file: newPassphraseFile, option: '--new-passphrase-file', variable: 'CIPHERLOG_NEW_PASSPHRASE' },
        { confirm: true, question: 'New passphrase for the keyring: ' },
      )
      const { changeKeyringPassphrase } = await import('@cipherlog/client')
      await withLock(lockFile(context), () =>
        changeKeyringPassphrase(keyringFile, { passphrase, newPassphrase, token }),
      )
      context.output.result({ keyring: keyringFile }, `Changed the passphrase of ${shown(keyringFile)}.`)
      context.output.note(
        'Restart the programs that use this keyring. Its keys are the same, and copies of the file still open with the old passphrase.',
      )
    })
}
