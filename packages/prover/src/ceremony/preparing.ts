// SPDX-License-Identifier: GPL-3.0-or-later
/**
 * Estimates the progress of snarkjs in preparing the powers of tau. snarkjs transforms four lists of points, each for
 * every size up to the largest, and names each in what it logs: `tauG2: fft 12 mix start: 0/4`.
 */
import type { SnarkjsLogger } from 'snarkjs'

/** In the order in which they are transformed. The points of one list cost three times as much. */
const lists = { tauG1: 1, tauG2: 3, alphaTauG1: 1, betaTauG1: 1 } as const

/** @param onProgress - called with 0 to 1. */
export function preparing(power: number, onProgress: (fraction: number) => void): SnarkjsLogger {
  const names = Object.keys(lists) as (keyof typeof lists)[]
  const largest = (list: string) => (list === 'tauG1' ? power + 1 : power)
  /** Work up to the beginning of one transformation. */
  const before = (list: keyof typeof lists, bits: number): number =>
    lists[list] * 2 ** bits +
    names.slice(0, names.indexOf(list)).reduce((sum, name) => sum + lists[name] * 2 ** (largest(name) + 1), 0)
  const all = before('betaTauG1', power + 1)
  const debug = (message: string): void => {
    const [, list, bits] = /^(\w+): fft\s+(\d+)/.exec(message) ?? []
    if (list !== undefined && list in lists) onProgress(before(list as keyof typeof lists, Number(bits)) / all)
  }
  const ignore = () => {}
  return { debug, info: ignore, warn: ignore, error: ignore }
}
