/** Whether this process may mount. Root in a container often may not, so only an attempt tells. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const folder = mkdtempSync(join(tmpdir(), 'cipherlog-mount-'))
export const canMount: boolean = spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=64k', 'tmpfs', folder]).status === 0
if (canMount) spawnSync('umount', [folder])
rmdirSync(folder)
