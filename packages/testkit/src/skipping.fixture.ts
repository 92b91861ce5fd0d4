/**
 * Tests that cannot run everywhere. A test that does not run is reported as skipped, with the reason at the end of its name,
 * where every reporter shows it and scripts/test-report.ts finds it.
 */
import { describe, onTestFinished, test, type TestContext } from 'vitest'

type Run = (context: TestContext) => Promise<void> | void

/** @param reason - why the test cannot run; undefined if it can. */
export function testUnless(reason: string | undefined): (name: string, run: Run, timeout?: number) => void {
  return (name, run, timeout) => test.skipIf(reason)(withReason(name, reason), run, timeout)
}

/** As {@link testUnless}, for a suite. */
export function describeUnless(reason: string | undefined): (name: string, declare: () => void) => void {
  return (name, declare) => describe.skipIf(reason)(withReason(name, reason), declare)
}

/** A reason for {@link testUnless}, if something is missing. */
export function needs(what: string, isThere: boolean): string | undefined {
  return isThere ? undefined : `needs ${what}`
}

export const needsLinux: string | undefined = needs('Linux', process.platform === 'linux')

/** A reason for {@link testUnless} on Windows, which lacks `what`. */
export const needsUnix = (what: string): string | undefined => needs(`${what} of Unix`, process.platform !== 'win32')

/** The mode of a file that only its owner may use. Windows has no modes, and reports every writable file alike. */
export const privateMode: number = process.platform === 'win32' ? 0o666 : 0o600

/** Changes `process.platform` until the current test ends. */
export function imitatePlatform(name: NodeJS.Platform): void {
  const { platform } = process
  Object.defineProperty(process, 'platform', { value: name })
  onTestFinished(() => void Object.defineProperty(process, 'platform', { value: platform }))
}

function withReason(name: string, reason: string | undefined): string {
  return reason === undefined ? name : `${name} [skipped: ${reason}]`
}
