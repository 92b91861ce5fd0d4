/** The messages between the agent and the process of its view: first the settings, and then one query at a time. */
import type { QueryOptions, SqlOptions, SqlParameter, SqlValue } from '@cipherlog/client'
import type { Credentials } from '../credentials.ts'
import type { Failure } from '../errors.ts'
import type { Tolerance } from './warnings.ts'

export interface ViewSettings {
  readonly credentials: Credentials
  readonly namespaces: readonly string[]
  readonly options: Pick<SqlOptions, 'file' | 'expiryRewriteMs' | 'columns' | 'search' | 'schema' | 'acceptedLosses'>
  readonly tolerance: Tolerance
}

export interface ViewQuery {
  readonly statement: Pick<QueryOptions, 'partition' | 'allPartitions' | 'shared'> &
    (
      | { readonly text: string; readonly parameters: readonly SqlParameter[] }
      | { readonly table: string; readonly words: string; readonly limit: number }
    )
  readonly linearizable: boolean | undefined
  readonly timeoutMs: number | undefined
}

export interface ViewResult {
  readonly rows: readonly Readonly<Record<string, SqlValue>>[]
  /** Absent if the query has none. */
  readonly warnings?: readonly { readonly code: string; readonly message: string }[]
}

/** `result` or `failed` ends a request. `running` says that the view is up to date, and that the statement begins. */
export type ViewReply =
  | { readonly is: 'running' }
  | { readonly is: 'warning'; readonly message: string }
  | { readonly is: 'result'; readonly result: ViewResult }
  | { readonly is: 'failed'; readonly error: Failure['error'] }

/** By how much one statement may grow the process. */
export const queryMiBMax = 512
