/** The example of the README's first use runs by its command alone. The other examples are left to the night. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'

test('an audit log: a customer notices an event that was taken out of its export, and is erased when it leaves', async () => {
  const file = join(import.meta.dirname, '../../../examples/audit-log.ts')
  const { stdout } = await promisify(execFile)(process.execPath, [file])
  expect(stdout.split('\n')).toEqual([
    'user-1, newest first: delete, upload, consent, sign up',
    'Globex: {"events":["upload"],"consents":["user-9"],"files":["draft contract.pdf"]}',
    'Acme: {"events":["download","upload"],"consents":["user-1"],"files":["contract.pdf"]}',
    'the export: complete, with 6 events',
    'without the download: 1 event is missing',
    'Acme has left, and every replica has signed: true',
    'Globex: {"events":["upload"],"consents":["user-9"],"files":["draft contract.pdf"]}',
    'Acme: {"events":[],"consents":[],"files":[]}',
    '',
  ])
})
