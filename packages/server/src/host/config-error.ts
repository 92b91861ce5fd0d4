/** The error of a wrong setting. It has a file of its own, because modules that config.ts imports throw it too. */
import { CipherlogError, recognizeCopies } from '@cipherlog/core'

/** A configuration that cannot be used (`ERR_CONFIG`); `details.path` is the key, `details.source` where it was set. */
export class ConfigError extends CipherlogError {
  static {
    recognizeCopies(this, 'ConfigError')
  }

  override readonly name = 'ConfigError'
  constructor(source: string, path: string, problem: string, cause?: unknown) {
    super('ERR_CONFIG', [source, path, problem].filter((part) => part !== '').join(': '), {
      cause,
      details: { path, source },
    })
  }
}
