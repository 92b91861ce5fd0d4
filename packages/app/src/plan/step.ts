/** The steps that bring a cluster in line with a schema. */
import type { CallOptions, Warning } from '@cipherlog/client'
import { CipherlogError, RefusedError } from '@cipherlog/core'
import type { Circuit } from '@cipherlog/format'
import type { Operator } from '@cipherlog/operator'
import { shownName } from '@cipherlog/registry'
import type { DataReport } from '../data/check-data.ts'

/** One difference between a schema and a cluster. */
export interface Step {
  readonly action:
    | 'create-namespace'
    | 'change-namespace'
    | 'set-retention'
    | 'extend-permanence'
    | 'declare'
    | 'create-index'
    | 'drop-index'
    | 'add-client'
    | 'set-grants'
    | 'give-older-keys'
    | 'backfill'
    | 'expire-existing'
    | 'register-circuit'
  /** A namespace by its name on the log, a client, a circuit, or `NAMESPACE:INDEX`. */
  readonly target: string
  /**
   * A `destructive` step can lose data or access, or opens more than the schema says, and needs consent. An `impossible` one stops
   * the whole plan. A `manual` one is left to a person. A `permanent` one sets the term of a log, and needs consent by name.
   */
  readonly risk: 'safe' | 'destructive' | 'permanent' | 'impossible' | 'manual'
  readonly message: string
}

export interface Plan {
  /** In the order in which they are taken. */
  readonly steps: readonly Step[]
  /** The parts of the cluster that the schema does not declare. They stay. */
  readonly undeclared: readonly {
    readonly kind: 'namespace' | 'retention' | 'index' | 'client'
    readonly target: string
  }[]
  /** In the phase `before`: the steps that wait for the phase `after`. */
  readonly later?: readonly Step[]
  /** In a phase: the check of the stored values. If it has problems, no step is taken. */
  readonly data?: DataReport
}

export interface Task extends Step {
  /** Absent if the step is impossible or manual. */
  readonly run?: (operator: Operator, options: CallOptions, warn: (warning: Warning) => void) => Promise<unknown>
  /** The most key events that it adds to a signing request. Default: 1. */
  readonly eventsMax?: number
  /** The circuit that it registers, which later steps may name. */
  readonly circuit?: Circuit
  /** The namespace whose indexes it changes. */
  readonly indexed?: string
  /** The namespaces in which its client writes, and cannot open the older records. */
  readonly writesUnopened?: readonly string[]
  /** Present if the step takes something away that the previous version may need. */
  readonly removal?: Removal
}

export interface Removal {
  /** The same step in two parts: the one that only adds, if there is one, and the one that only takes away. */
  readonly parts?: readonly [adding: Task | undefined, removing: Task]
  /** Whether the client may read a namespace now, and may not afterwards. */
  readonly endsReading?: (namespace: string) => boolean
}

export interface Tasks {
  readonly steps: Task[]
  readonly undeclared: Plan['undeclared'][number][]
}

/** Whether a step rewrites records, and sends no key event. */
export const rewritesRecords = ({ action }: Step): boolean => action === 'backfill' || action === 'expire-existing'

export const stepOf = ({ action, target, risk, message }: Task): Step => ({ action, target, risk, message })

export const listOf = (steps: readonly Pick<Step, 'message'>[]): string =>
  steps.map(({ message }) => `\n- ${message}`).join('')

/** The step for a refusal by one of the library's checks. Any other error is thrown again. */
export function impossible(action: Step['action'], target: string, error: unknown): Task {
  const isRefusal =
    error instanceof RangeError ||
    error instanceof RefusedError ||
    (error instanceof CipherlogError && error.code === 'ERR_KEY_MISSING')
  if (!isRefusal) throw error
  return { action, target, risk: 'impossible', message: `${shownName(target)}: ${error.message.replace(/\.?$/, '.')}` }
}
