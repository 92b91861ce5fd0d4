/** Defines programs and their answers, and decides when two answers count as the same. */
import type { Terminal } from './installation.ts'

export interface Answer {
  /** Unique within its program, and the same with every package. It says how to repeat the call. */
  readonly question: string
  /** JSON. A call that throws gives `{ error }`, with the error's code or else its name. */
  readonly value: unknown
  /** The right value, if the program can find it without Cipherlog. */
  readonly right?: unknown
}

export interface Program {
  readonly name: string
  /** Programs with the same folder share its files and its node. */
  readonly folder: string
  run(terminal: Terminal): Promise<Answer[]>
}

/** Whether `now` equals `old`, apart from added fields. */
export function keeps(old: unknown, now: unknown): boolean {
  if (typeof old !== 'object' || old === null || typeof now !== 'object' || now === null) return old === now
  if (Array.isArray(old) ? !Array.isArray(now) || now.length !== old.length : Array.isArray(now)) return false
  return Object.entries(old).every(([key, value]) => keeps(value, Reflect.get(now, key)))
}

/** These numbers depend on how the commands were batched, and on how long the node was idle. */
const varyingNumbers = /^(?:leaf|treeSize|command)$/

/** Replaces the texts that differ between two runs on one package. Programs keep their own times before 2026, so that those are compared. */
function mask(text: string): string {
  return text
    .replaceAll(/(?<=\/\d#|proven at )\d+(?:\.\d+)?/g, '<position>')
    .replaceAll(/20(?:2[6-9]|[3-9]\d)-\d\d-\d\dT[\d:.]+Z/g, '<time>')
    .replaceAll(/\.[\w-]{11}AAAAA\b/g, '.<tag of a cursor>')
    .replaceAll(/\b(?:[\da-f]{8}-)?[\da-f]{16,}\b|(?<= by )[\da-f]{8}\b/g, (hex) => `<${hex.length} hex digits>`)
}

/** The lines of an output, masked. A line of JSON becomes its value, so that it may get more fields. */
export function parseOutput(output: string): unknown[] {
  return (output.match(/.+/g) ?? []).map((line) => {
    if (!/^\{".*\}$/.test(line)) return mask(line)
    return JSON.parse(line, function (this: object, key, value: unknown) {
      if (key === 'warnings') return undefined
      // The size of a checkpoint varies too, but that of a file does not.
      const isTreeSize = key === 'size' && 'rootHash' in this
      // The number of a new namespace's event counts all earlier events, such as the declarations of schemas.
      const varies = varyingNumbers.test(key) || isTreeSize || (key === 'number' && 'created' in this)
      if (typeof value === 'number' && varies) return '<number>'
      return typeof value === 'string' ? mask(value) : value
    })
  })
}
