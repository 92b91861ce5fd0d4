/** Tests a backup of any kind, or the newest of a series, although another process may be writing to its folder. */
import { mkdir, rm } from 'node:fs/promises'
import type { Profile } from '@cipherlog/client/profile'
import { shown } from '@cipherlog/common/shown-path'
import { createScratch } from '@cipherlog/storage'
import { withDecrypted } from '../backup/decrypted-backup.ts'
import { readBesideWriter } from '../backup/moving-backup.ts'
import type { Display } from '../display.ts'
import { reviewPlan } from '../rescue/review-plan.ts'
import { testBackup, type TestedBackup } from './test-restore.ts'

interface TestOptions {
  /** The age identity file. */
  readonly identity: string | undefined
  /** A folder with space for twice the backup. */
  readonly scratch: string
  readonly acceptedLosses: readonly string[] | undefined
  readonly passphrase: string
}

/** @throws as {@link testBackup} */
export async function testNewest(
  display: Display,
  profile: Profile,
  folder: string,
  { identity, scratch, acceptedLosses, passphrase }: TestOptions,
): Promise<TestedBackup & { readonly backup: string }> {
  const { output } = display
  await mkdir(scratch, { recursive: true })
  // A new private folder, which no other user can have prepared or can read.
  const workFolder = await createScratch(scratch, 'cipherlog-test')
  const attempt = (backup: string) =>
    withDecrypted(backup, { identity, scratch: workFolder }, async (plain) => {
      if (identity !== undefined && plain === backup)
        output.warn('--identity has no effect, because the backup is not encrypted.')
      const found = await testBackup(profile, {
        backup: plain,
        name: shown(backup),
        scratch: workFolder,
        acceptedLosses,
        passphrase,
        onProgress: display.showSteps(),
        onStep: (step) => output.progress(step),
        onPlan: (plan, accepted) => reviewPlan(display, plan, accepted),
        warn: (text) => output.warn(text),
      })
      return { backup, ...found }
    })
  const onRepeat = () => output.note('The backup has moved or has new logs, so the test begins again.')
  return readBesideWriter(folder, attempt, onRepeat).finally(() => rm(workFolder, { recursive: true, force: true }))
}
