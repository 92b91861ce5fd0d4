/**
 * Turns on the signature tables for the process of `cipherlog-node run`. `startNode` does not do it, because the tables
 * serve a whole process, and an application's process may also hold an SDK or an auditor.
 */
import { InvariantViolation, systemRandom } from '@cipherlog/core'
import { verifyWithTables } from '@cipherlog/crypto/signature/tables'
import { signatureTableBytesMax, type NodeConfig } from './config/config.ts'
import type { NodeLogger } from './telemetry/logging.ts'

/** @param exit - ends the process at once, so that no caller can turn a difference into a verdict. */
export function useSignatureTables({ tuning }: NodeConfig, logger: NodeLogger, exit: (error: unknown) => never): void {
  const isOn = verifyWithTables({
    bytesMax: tuning.signatureTableBytesMax ?? signatureTableBytesMax,
    random: systemRandom,
    onDifference: ({ message, details }) => {
      const advice = 'Set tuning.signature_table_bytes_max = 0 on this node, keep its disk, and report this error.'
      const error = new InvariantViolation(`${message} ${advice}`, details)
      logger.error({ err: error }, 'the node stops: keep its disk and read the error')
      return exit(error)
    },
  })
  logger.debug({}, isOn ? 'signatures are verified with tables' : 'signatures are verified by OpenSSL alone')
}
